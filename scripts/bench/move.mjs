// Moves an idle sandbox between two daemons on this host, against a pause and resume on one.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { makeDemoTemplate } from "./daemon-process.mjs";
import { startCluster } from "./local-cluster.mjs";
import { median, printRow } from "./table.mjs";

const RUNS = 9;
const MIB = 1024 ** 2;

async function measure(daemons, reference) {
  const { template_id } = await makeDemoTemplate(daemons[0], reference);
  const { node_id } = await daemons[0].call("POST", "/v1/sandboxes", { template_id, name: "idle" });
  let owner = Number(node_id.slice(1));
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
  // The first move also sends the base, because each node has booted its own.
  const sentMib = Math.max(...moves.slice(1).map((one) => one.sent_bytes)) / MIB;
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

export async function benchMove() {
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const { daemons, stop } = await startCluster(2, ["--driver", "qemu"]);
  try {
    const { reference } = await assembleDemoImage(join(work, "image"));
    return rows(await measure(daemons, reference));
  } finally {
    await stop();
    rmSync(work, { recursive: true, force: true });
  }
}
