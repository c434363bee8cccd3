// Moves an idle sandbox between two daemons on this host, against a pause and resume on one.
// Then kills a node, and resumes its durable sandboxes on the two others.
import { mkdtempSync, rmSync } from "node:fs";
import { rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { makeDemoTemplate } from "./daemon-process.mjs";
import { startCluster } from "./local-cluster.mjs";
import { median, printRow } from "./table.mjs";
import { listProcesses } from "./warm-pool.mjs";

const RUNS = 9;
const DURABLE = 5;
/** The default of `session_term`, and two seconds. */
const LOSS_TARGET_MS = 10_000;
const MIB = 1024 ** 2;

async function measure(daemons, template_id) {
  await daemons[0].call("POST", "/v1/sandboxes", { template_id, name: "idle", node: "self" });
  let owner = 0;
  const post = (verb, body = {}) => daemons[owner].call("POST", `/v1/sandboxes/idle/${verb}`, body);
  const [moves, local] = [[], []];
  for (let run = 0; run < RUNS; run++) {
    moves.push(await post("move", { node: `n${1 - owner}` }));
    owner = 1 - owner;
    const began = performance.now();
    await post("pause");
    await post("resume");
    local.push(performance.now() - began);
  }
  await daemons[owner].call("DELETE", "/v1/sandboxes/idle");
  return { moves, localMs: median(local) };
}

function rows({ moves, localMs }) {
  const sentMib = Math.max(...moves.map((one) => one.sent_bytes)) / MIB;
  const stoppedMs = median(moves.map((one) => one.stopped_ms));
  const totalMs = median(moves.map((one) => one.total_ms));
  return [
    printRow({
      name: `Data that the move of an idle sandbox of 256 MiB sends to a node with its base`,
      ours: `${sentMib.toFixed(2)} MiB`,
      ratio: `${sentMib.toFixed(2)} MiB`,
      target: "at most 5 MiB",
      met: sentMib <= 5,
    }),
    printRow({
      name: `Time for which a move stops that sandbox, median of ${RUNS}`,
      ours: `${stoppedMs} ms of ${totalMs} ms`,
      reference: `${localMs.toFixed(0)} ms of a local pause and resume`,
      ratio: (stoppedMs / localMs).toFixed(2),
      target: "at most 1.5",
      met: stoppedMs <= 1.5 * localMs,
    }),
  ];
}

/** The VMs of the warm pool would outlive the daemon. Paused sandboxes have no process. */
async function loseNode(daemon) {
  await daemon.kill();
  for (const pid of listProcesses(`${daemon.dataDir}/`)) {
    try {
      process.kill(Number(pid), "SIGKILL");
    } catch (error) {
      // A VM's filter ends with its VM.
      if (error.code !== "ESRCH") throw error;
    }
  }
  await rm(daemon.dataDir, { recursive: true, force: true });
}

async function measureLoss(/** @type {any[]} */ [lost, ...others], template_id) {
  const names = Array.from({ length: DURABLE }, (_, index) => `durable-${index}`);
  const pauses = [];
  for (const name of names) {
    await lost.call("POST", "/v1/sandboxes", { template_id, name, node: "self", durable: true });
    const began = performance.now();
    await lost.call("POST", `/v1/sandboxes/${name}/pause`, {});
    pauses.push(performance.now() - began);
  }
  const killedAt = performance.now();
  await loseNode(lost);
  try {
    const resume = (name, index) =>
      others[index % others.length].call("POST", `/v1/sandboxes/${name}/resume`, {});
    await Promise.all(names.map(resume));
    return { pauseMs: median(pauses), resumedMs: performance.now() - killedAt };
  } finally {
    for (const daemon of others) await daemon.deleteSandboxes();
  }
}

const lossRow = ({ pauseMs, resumedMs }) =>
  printRow({
    name: `From the loss of a node until its ${DURABLE} durable paused sandboxes run on the others`,
    ours: `${(resumedMs / 1_000).toFixed(1)} s; a durable pause takes ${pauseMs.toFixed(0)} ms`,
    ratio: `${(resumedMs / 1_000).toFixed(1)} s`,
    target: "at most 10 s: a session's term and 2 s",
    met: resumedMs <= LOSS_TARGET_MS,
  });

export async function benchMove() {
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const { daemons, stop } = await startCluster(3, ["--driver", "qemu"]);
  try {
    const { reference } = await assembleDemoImage(join(work, "image"));
    const { template_id } = await makeDemoTemplate(daemons[0], reference);
    const moved = rows(await measure(daemons, template_id));
    return [...moved, lossRow(await measureLoss(daemons, template_id))];
  } finally {
    await stop();
    rmSync(work, { recursive: true, force: true });
  }
}
