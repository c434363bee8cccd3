// Measures what pauses and forks of a Debian sandbox with Python's web server cost, against release
// f9e846cc, which copies the whole memory.
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { startDaemon, run as runCommand } from "./daemon-process.mjs";
import { debianImages } from "./image-inputs.mjs";
import { prepareRelease, RELEASE } from "./release.mjs";
import { median, printRow } from "./table.mjs";

const CYCLES = 11;
const FORKS = 25;
const MIB = 1_048_576;
const FLAGS = ["--sandbox-pool-size", "0"];
const CHANGED = "/dev/shm/changed";
const mib = (bytes) => `${(bytes / MIB).toFixed(1)} MiB`;

async function createTemplate(daemon, image) {
  const job = await daemon.call("POST", "/v1/templates/from-image", {
    source_image_ref: image,
    writable_layer_size: "1Gi",
    exposed_ports: [8080],
    container_overrides: {
      command: ["/usr/bin/python3"],
      args: ["-m", "http.server", "8080"],
      probe: { port: 8080, path: "/" },
      resources: { cpu: "1000m", mem: "512Mi" },
    },
  });
  await daemon.finish(job);
  const start = () => daemon.call("POST", "/v1/sandboxes", { template_id: job.template_id });
  return { daemon, start };
}

const send = (daemon, { sandbox_id }, operation, body = {}) =>
  daemon.call("POST", `/v1/sandboxes/${sandbox_id}/${operation}`, body);

/** Pauses a sandbox, and returns the space of the files that the pause has created. */
async function measurePause(daemon, sandbox) {
  const list = (dir) => readdirSync(dir).map((name) => statSync(join(dir, name)));
  const dir = join(daemon.dataDir, "sandboxes", sandbox.sandbox_id);
  // The inodes of these stay in use until the new files exist.
  const before = new Set(list(dir).map(({ ino }) => ino));
  await send(daemon, sandbox, "pause");
  const created = list(join(dir, "paused")).filter(({ ino }) => !before.has(ino));
  return created.reduce((sum, { blocks }) => sum + blocks * 512, 0);
}

async function pauseRow(sides, name, command, limitMib) {
  const bytes = [];
  for (const { daemon, start } of sides) {
    const sandbox = await start();
    await runCommand(daemon, sandbox, ...command);
    bytes.push(await measurePause(daemon, sandbox));
    await daemon.deleteSandboxes();
  }
  return printRow({
    name,
    ours: mib(bytes[0]),
    reference: `${mib(bytes[1])} of release ${RELEASE}`,
    ratio: (bytes[0] / bytes[1]).toFixed(2),
    target: `at most ${limitMib} MiB`,
    met: bytes[0] <= limitMib * MIB,
  });
}

async function time(work) {
  const began = performance.now();
  await work();
  return performance.now() - began;
}

async function cycleRow(sides) {
  const sandboxes = await Promise.all(sides.map(({ start }) => start()));
  const cycles = sides.map(() => []);
  for (let round = 0; round < CYCLES; round++) {
    for (const [at, { daemon }] of sides.entries()) {
      const pause = await time(() => send(daemon, sandboxes[at], "pause"));
      const resume = await time(() => send(daemon, sandboxes[at], "resume"));
      const command = await time(() => runCommand(daemon, sandboxes[at], "echo", "resumed"));
      cycles[at].push({ pause, resume, command, total: pause + resume + command });
    }
  }
  for (const { daemon } of sides) await daemon.deleteSandboxes();
  const medians = (part) => cycles.map((all) => median(all.map((cycle) => cycle[part])));
  const [ours, theirs] = medians("total");
  const row = printRow({
    name: `Pause, then resume to a command's output, median of ${CYCLES}`,
    ours: `${ours.toFixed(0)} ms`,
    reference: `${theirs.toFixed(0)} ms of release ${RELEASE}`,
    ratio: (ours / theirs).toFixed(2),
    target: "at most 0.4 times",
    met: ours <= 0.4 * theirs,
  });
  for (const part of ["pause", "resume", "command"]) {
    const [one, other] = medians(part).map((ms) => ms.toFixed(0));
    console.log(`  the ${part}: ${one} against ${other} ms`);
  }
  return row;
}

/** Sums the private memory of the mappings whose first line matches. */
function readPrivateBytes(pid, pattern) {
  const blocks = readFileSync(`/proc/${pid}/smaps`, "utf8").split(/^(?=[0-9a-f]+-[0-9a-f]+ )/m);
  return blocks
    .filter((block) => pattern.test(block.split("\n", 1)[0]))
    .flatMap((block) => [...block.matchAll(/^Private_\w+: +(\d+)/gm)])
    .reduce((sum, [, kib]) => sum + Number(kib) * 1_024, 0);
}

async function forkRow({ daemon, start }) {
  const origin = await start();
  await runCommand(daemon, origin, "sh", "-c", `head -c ${100 * MIB} /dev/urandom > ${CHANGED}`);
  const { items } = await send(daemon, origin, "fork", { count: FORKS });
  const forks = items.map(({ sandbox, error }) => {
    if (sandbox === undefined) throw new Error(`a fork failed: ${JSON.stringify(error)}`);
    return sandbox;
  });
  const mostPrivate = (pattern = /^/) =>
    Math.max(...forks.map(({ pid }) => readPrivateBytes(pid, pattern)));
  // The guest's agent responds to this, so each fork has run.
  for (const { sandbox_id } of forks)
    await daemon.call("GET", `/v1/sandboxes/${sandbox_id}/processes`);
  const idle = mostPrivate();
  const row = printRow({
    name: `${FORKS} idle forks of a guest with 100 MiB of changes: most private memory of a QEMU`,
    ours: mib(idle),
    ratio: mib(idle),
    target: "at most 30 MiB",
    met: idle <= 30 * MIB,
  });
  for (const fork of forks) await runCommand(daemon, fork, "cp", CHANGED, "/dev/null");
  const [all, pages, code] = [undefined, /\/memory\./, / rwxp /].map((one) =>
    mib(mostPrivate(one)),
  );
  console.log(
    `  after each has read the changes: ${all}; guest's pages ${pages}, translated code ${code}`,
  );
  console.log(`  a pause of one of them writes ${mib(await measurePause(daemon, forks[0]))}`);
  return row;
}

export async function benchLayers() {
  const release = await prepareRelease();
  const { references } = await debianImages();
  const daemons = [];
  try {
    daemons.push(await startDaemon(FLAGS));
    daemons.push(await release.start(FLAGS));
    const sides = [];
    for (const daemon of daemons) sides.push(await createTemplate(daemon, references.v1));
    const python = ["python3", "-c", "import json, ssl"];
    return [
      await pauseRow(sides, "Written by the pause of an idle sandbox", ["true"], 10),
      await pauseRow(sides, "Written by a pause after `import json, ssl`", python, 15),
      await cycleRow(sides),
      await forkRow(sides[0]),
    ];
  } finally {
    for (const daemon of daemons) {
      await daemon.deleteSandboxes();
      await daemon.stop();
    }
  }
}
