// Measures how fast a guest reads a file that only the host has in its cache: from a sealed layer
// and from the image, against an overlay. READ_MIB sets the file's size.
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { makeDemoTemplate, run, startDaemon } from "./daemon-process.mjs";
import { median, printRow } from "./table.mjs";

const READ_MIB = Number(process.env.READ_MIB ?? 256);
const ROUNDS = 7;
const TARGET = 0.7;
const FILES = { overlay: "/of-overlay", layer: "/of-layer", image: "/of-image" };
const READS = [
  // Each round has a new VM, so this is that VM's first read of the layer.
  { name: "in requests of 1 MiB", options: "bs=1M iflag=direct", mib: READ_MIB },
  // No chunk of a layer is kept between requests, so their order does not matter.
  { name: "in requests of 4 KiB", options: "bs=4k count=1024 iflag=direct", mib: 4 },
  { name: "through the guest's cache", options: "bs=1M count=64", mib: 64 },
];

async function startWithFile(daemon, template_id, file) {
  const sandbox = await daemon.call("POST", "/v1/sandboxes", { template_id });
  const shell = (script) => run(daemon, sandbox, "sh", "-ec", script);
  await shell(`busybox dd if=${FILES.image} of=${file} bs=1M iflag=direct oflag=direct conv=fsync`);
  return { shell, path: `/v1/sandboxes/${sandbox.sandbox_id}` };
}

/** Returns MiB per second, without the time of a command that reads nothing. */
async function measure({ shell }, file, { options, mib }) {
  const time = async (more) => {
    const began = performance.now();
    await shell(`busybox dd if=${file} of=/dev/null ${options} ${more}`);
    return (performance.now() - began) / 1_000;
  };
  await shell("echo 1 > /proc/sys/vm/drop_caches");
  const idle = Math.min(await time("count=0"), await time("count=0"));
  return mib / ((await time("")) - idle);
}

/** One guest reads all files, because guests differ in speed. Returns the speeds for each of READS. */
async function measureRound(daemon, snapshotId) {
  const box = await startWithFile(daemon, snapshotId, FILES.overlay);
  const round = [];
  for (const read of READS) {
    // A new emulator first has to translate the guest's code, and to touch its memory.
    await measure(box, FILES.overlay, read);
    const speeds = {};
    for (const [source, file] of Object.entries(FILES))
      speeds[source] = await measure(box, file, read);
    round.push(speeds);
  }
  await daemon.call("DELETE", box.path);
  return round;
}

function speedRow(name, speeds, source, target) {
  const format = (key) => `${median(speeds.map((one) => one[key])).toFixed(1)} MiB/s`;
  const ratio = median(speeds.map((one) => one[source] / one.overlay));
  return printRow({
    name,
    ours: format(source),
    reference: `${format("overlay")} from an overlay`,
    ratio: ratio.toFixed(2),
    target: target === undefined ? "printed" : `at least ${target}`,
    met: ratio >= (target ?? 0),
  });
}

/** @param {string} [main] another build */
export async function benchLayerReads(main = undefined) {
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const daemon = await startDaemon(
    ["--driver", "qemu", "--sandbox-pool-size", "0"],
    undefined,
    [],
    main,
  );
  try {
    const files = { [FILES.image.slice(1)]: randomBytes(READ_MIB * 1024 ** 2) };
    const { reference } = await assembleDemoImage(work, { files });
    const { template_id } = await makeDemoTemplate(daemon, reference, "4Gi");
    const writer = await startWithFile(daemon, template_id, FILES.layer);
    const { snapshot_id } = await daemon.call("POST", `${writer.path}/snapshots`, {});
    const rounds = [];
    while (rounds.length < ROUNDS) rounds.push(await measureRound(daemon, snapshot_id));
    return READS.flatMap(({ name }, at) => {
      const speeds = rounds.map((round) => round[at]);
      return [
        speedRow(`Reading a sealed layer ${name}`, speeds, "layer", TARGET),
        speedRow(`Reading the image ${name}`, speeds, "image"),
      ];
    });
  } finally {
    await daemon.deleteSandboxes();
    await daemon.stop();
    rmSync(work, { recursive: true, force: true });
  }
}
