// Compares the start of a converted image on the base snapshot with its boot, and times resizes.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { startDaemon } from "./daemon-process.mjs";
import { readChildrenCpuS, readCpuS, readSpawnersCpuS } from "./processor-time.mjs";
import { median, printRow } from "./table.mjs";

const RUNS = 3;
const SIZES = [
  { name: "2 processors and 2000 MiB", resources: { cpu: "2000m", mem: "2000Mi" } },
  { name: "1 processor and 512 MiB", resources: { cpu: "1000m", mem: "512Mi" } },
];

/** Processor time of a process, and of its children that have ended: the daemon's include QEMU. */
const cpuMs = (pid) => (readCpuS(pid) + readChildrenCpuS(pid) + readSpawnersCpuS(pid)) * 1_000;

async function makeTemplate(daemon, reference, resources, more = {}) {
  const job = await daemon.call("POST", "/v1/templates/from-image", {
    source_image_ref: reference,
    writable_layer_size: "1Gi",
    container_overrides: { resources },
    ...more,
  });
  await daemon.finish(job);
  return job.template_id;
}

/** The sandbox's request returns when the image's command runs. */
async function startOnBase(daemon, reference, resources) {
  const template_id = await makeTemplate(daemon, reference, resources, { on_demand: true });
  const sandbox = await daemon.call("POST", "/v1/sandboxes", { template_id });
  if (sandbox.timings.command_ms === undefined) throw new Error("the image was booted");
  return sandbox;
}

async function startRow(daemon, reference, { name, resources }) {
  // Converts the image, and boots the base.
  await startOnBase(daemon, reference, resources);
  await daemon.deleteSandboxes();
  const runs = { boot: [], base: [], qemu: [] };
  for (let run = 0; run < RUNS; run++) {
    const before = cpuMs(daemon.pid);
    await makeTemplate(daemon, reference, resources);
    const booted = cpuMs(daemon.pid);
    const qemu = cpuMs((await startOnBase(daemon, reference, resources)).pid);
    runs.boot.push(booted - before);
    runs.base.push(cpuMs(daemon.pid) - booted + qemu);
    runs.qemu.push(qemu);
    await daemon.deleteSandboxes();
  }
  const [boot, base] = [median(runs.boot), median(runs.base)];
  const row = printRow({
    name: `Converted image to its command with ${name}: processor time of daemon and QEMU, median`,
    ours: `${base} ms`,
    reference: `${boot} ms of a boot`,
    ratio: (base / boot).toFixed(2),
    target: "at most 0.2",
    met: base <= boot / 5,
  });
  console.log(`  of that in QEMU: ${median(runs.qemu)} ms`);
  return row;
}

async function resizeRow(daemon, reference) {
  const { sandbox_id, pid } = await startOnBase(daemon, reference, SIZES[0].resources);
  const before = cpuMs(pid);
  await daemon.call("POST", `/v1/sandboxes/${sandbox_id}/resize`, { memory: "4Gi" });
  const perGib = (cpuMs(pid) - before) / 2;
  return printRow({
    name: "Resize from 2 to 4 GiB: QEMU's processor time for each GiB",
    ours: `${perGib} ms`,
    ratio: (perGib / 300).toFixed(2),
    target: "at most 300 ms",
    met: perGib <= 300,
  });
}

export async function benchBaseSnapshot() {
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const { reference } = await assembleDemoImage(join(work, "image"));
  const daemon = await startDaemon(["--sandbox-pool-size", "0"]);
  try {
    const rows = [];
    for (const size of SIZES) rows.push(await startRow(daemon, reference, size));
    return [...rows, await resizeRow(daemon, reference)];
  } finally {
    await daemon.deleteSandboxes();
    await daemon.stop();
    rmSync(work, { recursive: true, force: true });
  }
}
