// Compares the guest with that of release f9e846cc: boot, idle memory, and short commands. Times
// are processor times of QEMU, which a busy host hardly changes.
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { assembleOciLayout } from "../lib/oci-layout.mjs";
import { startDaemon, run as runCommand } from "./daemon-process.mjs";
import { readChildrenCpuS, readCpuS } from "./processor-time.mjs";
import { prepareRelease, RELEASE } from "./release.mjs";
import { median, printRow } from "./table.mjs";

/** @import { LayerEntry } from "../lib/oci-layout.mjs" */

const RUNS = 3;
const COMMANDS = 200;
const FLAGS = ["--sandbox-pool-size", "0"];

/** An image of this host's own programs, which load shared libraries as those of most images do. */
async function assembleImage(dir) {
  const programs = ["/bin/sh", "/bin/ls", "/bin/cat", "/bin/sleep"];
  const libraries = programs.flatMap((path) =>
    execFileSync("ldd", [path]).toString().match(/\/\S+/g),
  );
  const files = [...new Set([...programs, ...libraries])].map((path) => path.slice(1));
  const folders = new Set();
  for (const path of files) {
    for (let folder = dirname(path); folder !== "."; folder = dirname(folder)) folders.add(folder);
  }
  /** @type {LayerEntry[]} */
  const entries = [...folders].sort().map((path) => ({ path, type: "directory", mode: 0o755 }));
  for (const path of files)
    entries.push({ path, type: "file", mode: 0o755, content: readFileSync(`/${path}`) });
  await assembleOciLayout(dir, { layers: [{ entries }], config: { Cmd: ["sleep", "infinity"] } });
  return `oci:${dir}`;
}

async function measureSeconds(pid, read, work) {
  const before = read(pid);
  await work();
  return read(pid) - before;
}

const readMib = (text, name) =>
  Number(new RegExp(`^${name}:\\s+(\\d+)`, "m").exec(text)[1]) / 1_024;

async function createTemplate(daemon, image) {
  const job = await daemon.call("POST", "/v1/templates/from-image", {
    source_image_ref: image,
    writable_layer_size: "64Mi",
    container_overrides: { resources: { cpu: "1000m", mem: "512Mi" } },
  });
  await daemon.finish(job);
  return job.template_id;
}

/** Boots a template, and looks at one of its sandboxes before that has done anything. */
async function measureBoot(daemon, image) {
  let template_id;
  const boot = await measureSeconds(daemon.pid, readChildrenCpuS, async () => {
    template_id = await createTemplate(daemon, image);
  });
  const sandbox = await daemon.call("POST", "/v1/sandboxes", { template_id });
  const meminfo = await runCommand(daemon, sandbox, "cat", "/proc/meminfo");
  const guestMemory = readMib(meminfo, "MemTotal") - readMib(meminfo, "MemAvailable");
  const hostMemory = readMib(readFileSync(`/proc/${sandbox.pid}/status`, "utf8"), "VmRSS");
  await daemon.deleteSandboxes();
  return { boot, guestMemory, hostMemory };
}

async function measureCommands(daemon, template_id) {
  const inNewSandbox = async (work) => {
    const sandbox = await daemon.call("POST", "/v1/sandboxes", { template_id });
    const seconds = await measureSeconds(sandbox.pid, readCpuS, () => work(sandbox));
    await daemon.deleteSandboxes();
    return seconds;
  };
  const loop = `n=0; while [ $n -lt ${COMMANDS} ]; do ls / > /dev/null; n=$((n + 1)); done`;
  return {
    script: await inNewSandbox((sandbox) => runCommand(daemon, sandbox, "sh", "-c", loop)),
    requests: await inNewSandbox(async (sandbox) => {
      for (let count = 0; count < COMMANDS; count++) await runCommand(daemon, sandbox, "ls", "/");
    }),
  };
}

/** @type {[key: string, name: string, unit: string, limit: number][]} */
const ROWS = [
  ["boot", "Boot of a template: processor time", "s", 1.1],
  ["guestMemory", "Idle sandbox: memory that is not available in the guest", "MiB", 1.1],
  ["hostMemory", "Idle sandbox: resident memory of its QEMU", "MiB", 1.1],
  ["script", `${COMMANDS} short commands in one script: processor time`, "s", 0.4],
  ["requests", `${COMMANDS} short commands, each by a request: processor time`, "s", 0.4],
];

export async function benchGuest() {
  const release = await prepareRelease();
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const daemons = [];
  try {
    const image = await assembleImage(join(work, "image"));
    daemons.push(await startDaemon(FLAGS));
    daemons.push(await release.start(FLAGS));
    const results = [[], []];
    for (const [at, daemon] of daemons.entries()) {
      // The first template also waits for the trial guests.
      results[at].push(await measureCommands(daemon, await createTemplate(daemon, image)));
    }
    for (let round = 0; round < RUNS; round++) {
      for (const [at, daemon] of daemons.entries())
        results[at].push(await measureBoot(daemon, image));
    }
    return ROWS.map(([key, name, unit, limit]) => {
      const [ours, theirs] = results.map((all) => median(all.flatMap((one) => one[key] ?? [])));
      return printRow({
        name,
        ours: `${ours.toFixed(1)} ${unit}`,
        reference: `${theirs.toFixed(1)} ${unit} of release ${RELEASE}`,
        ratio: (ours / theirs).toFixed(2),
        target: `at most ${limit} times`,
        met: ours / theirs <= limit,
      });
    });
  } finally {
    for (const daemon of daemons) {
      await daemon.deleteSandboxes();
      await daemon.stop();
    }
    rmSync(work, { recursive: true, force: true });
  }
}
