// Measures the extraction of small files into a bind, and its lower bound. Its image needs root.
import { mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { assembleServicesImage } from "../lib/services-image.mjs";
import { root, run, startDaemon } from "./daemon-process.mjs";
import { until } from "./local-cluster.mjs";
import { readCpuS } from "./processor-time.mjs";
import { prepareRelease } from "./release.mjs";
import { printRow } from "./table.mjs";
import { timeInTurns } from "./turns.mjs";

const FILES = 2_000;
const MAX_RATIO = 5;
const PREVIOUS_RELEASE = "19376bf9";
const FLAGS = ["--driver", "qemu"];

async function writeArchive(dir) {
  for (let n = 0; n < FILES; n++) {
    mkdirSync(join(dir, `files/${n % 20}`), { recursive: true });
    writeFileSync(join(dir, `files/${n % 20}/${n}.txt`), String(n).repeat(100));
  }
  await execa("tar", ["-cf", "files.tar", "files"], { cwd: dir });
}

const shell = (daemon, script) => run(daemon, { sandbox_id: "dev" }, "bash", "-ec", script);
const extract = (daemon, path) => () =>
  shell(daemon, `tar -xf /files.tar -C $(mktemp -dp ${path})`);

async function startSandbox(daemon, dir, ...flags) {
  await daemon.cli(
    ..."run -qd --cpus 1 -m 512m --name dev -v".split(" "),
    `${mkdtempSync(join(dir, "bind-"))}:/host`,
    ...[...flags, await assembleServicesImage(), "sleep", "infinity"],
  );
  await daemon.cli("cp", join(dir, "files.tar"), "dev:/files.tar");
}

/** Returns the background processes of `run` that serve a folder below this one. */
const findClients = (dir) =>
  readdirSync("/proc").filter((pid) => {
    try {
      return readFileSync(`/proc/${pid}/cmdline`, "utf8").includes(`\0${dir}/bind-`);
    } catch {
      return false;
    }
  });

async function printProfile(daemon, clientPid) {
  const { pid } = await daemon.call("GET", "/v1/sandboxes/dev");
  const parts = Object.entries({ QEMU: pid, "the daemon": daemon.pid, "the client": clientPid });
  const before = parts.map(([, one]) => readCpuS(one));
  await extract(daemon, "/host")();
  const times = parts.map(
    ([name, one], at) => `${name} ${(readCpuS(one) - before[at]).toFixed(1)} s`,
  );
  console.log(`  processor time for the bind: ${times.join(", ")}`);
}

async function measure(daemon, previous, dir) {
  await startSandbox(daemon, dir, "--container");
  const [clientPid] = findClients(dir);
  await startSandbox(previous, dir);
  await daemon.cli("cp", join(root, "scripts/bench/empty-filesystem.c"), "dev:/empty.c");
  await shell(daemon, "tcc -o /empty /empty.c; /empty /mnt");
  const [diskMs, bindMs, emptyMs, previousMs] = await timeInTurns(
    ...["/", "/host", "/mnt"].map((path) => extract(daemon, path)),
    extract(previous, "/host"),
  );
  const toRatio = (ms) => (ms / diskMs).toFixed(1);
  const row = printRow({
    name: "Extracting 2,000 small files into a container's bind, against the guest's disk",
    ours: `${bindMs.toFixed(0)} against ${diskMs.toFixed(0)} ms`,
    ratio: toRatio(bindMs),
    target: `≤ ${MAX_RATIO}`,
    met: bindMs / diskMs <= MAX_RATIO,
  });
  for (const [place, ms] of [
    ["a FUSE server inside the guest that stores nothing", emptyMs],
    [`a bind of release ${PREVIOUS_RELEASE}`, previousMs],
  ])
    console.log(`  into ${place}, ${ms.toFixed(0)} ms: ${toRatio(ms)}`);
  await printProfile(daemon, clientPid);
  return [row];
}

export async function benchBinds() {
  const release = await prepareRelease(PREVIOUS_RELEASE);
  const daemons = [await startDaemon(FLAGS), await release.start(FLAGS)];
  const dir = mkdtempSync(join(tmpdir(), "tc-bench-binds-"));
  try {
    await writeArchive(dir);
    return await measure(...daemons, dir);
  } finally {
    for (const daemon of daemons) await daemon.deleteSandboxes();
    // A client ends only if its daemon tells it that the sandbox is gone.
    await until("the folders' clients to end", () => findClients(dir).length === 0);
    for (const daemon of daemons) await daemon.stop();
    rmSync(dir, { recursive: true });
  }
}
