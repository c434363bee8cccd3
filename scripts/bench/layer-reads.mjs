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
const IMAGE_FILE = "/of-image";
const WRITTEN_FILE = "/written";

const LARGE = { name: "in requests of 1 MiB", options: "bs=1M iflag=direct", mib: READ_MIB };
const READS = [
  LARGE,
  // No chunk of a layer is kept between requests, so their order does not matter.
  { name: "in requests of 4 KiB", options: "bs=4k count=2048 iflag=direct", mib: 8 },
  { name: "through the guest's cache", options: "bs=1M count=64", mib: 64 },
];

async function startWithFile(daemon, template_id) {
  const sandbox = await daemon.call("POST", "/v1/sandboxes", { template_id });
  const shell = (script) => run(daemon, sandbox, "sh", "-ec", script);
  await shell(
    `busybox dd if=${IMAGE_FILE} of=${WRITTEN_FILE} bs=1M iflag=direct oflag=direct conv=fsync`,
  );
  return {
    shell,
    async pauseAndResume() {
      for (const verb of ["pause", "resume"])
        await daemon.call("POST", `/v1/sandboxes/${sandbox.sandbox_id}/${verb}`, {});
    },
  };
}

/** Returns MiB per second, without the time of a command that reads nothing. */
async function measure({ shell }, file, { options, mib }) {
  const time = async (more) => {
    const began = performance.now();
    await shell(`busybox dd if=${file} of=/dev/null ${options} ${more}`);
    return (performance.now() - began) / 1_000;
  };
  await shell("echo 1 > /proc/sys/vm/drop_caches");
  // A new emulator first has to translate the guest's code.
  await time("count=4");
  const idle = Math.min(await time("count=0"), await time("count=0"));
  return mib / ((await time("")) - idle);
}

/** Returns the median of each measurement. They take turns, because a host's speed drifts. */
async function compare(...measurements) {
  const speeds = measurements.map(() => []);
  for (let round = 0; round < ROUNDS; round++)
    for (const [at, measureOne] of measurements.entries()) speeds[at].push(await measureOne());
  return speeds.map(median);
}

const speedRow = (name, speed, overlaySpeed, target) =>
  printRow({
    name,
    ours: `${speed.toFixed(1)} MiB/s`,
    reference: `${overlaySpeed.toFixed(1)} MiB/s from an overlay`,
    ratio: (speed / overlaySpeed).toFixed(2),
    target: target === undefined ? "printed" : `at least ${target}`,
    met: speed >= (target ?? 0) * overlaySpeed,
  });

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
    const files = { [IMAGE_FILE.slice(1)]: randomBytes(READ_MIB * 1024 ** 2) };
    const { reference } = await assembleDemoImage(work, { files });
    const { template_id } = await makeDemoTemplate(daemon, reference, "4Gi");
    const unsealed = await startWithFile(daemon, template_id);
    const sealed = await startWithFile(daemon, template_id);
    const first = await compare(
      () => sealed.pauseAndResume().then(() => measure(sealed, WRITTEN_FILE, LARGE)),
      () => measure(unsealed, WRITTEN_FILE, LARGE),
    );
    const rows = [speedRow("The first read of a sealed layer after a resume", ...first, TARGET)];
    for (const read of READS) {
      const [layer, overlay, image] = await compare(
        () => measure(sealed, WRITTEN_FILE, read),
        () => measure(unsealed, WRITTEN_FILE, read),
        () => measure(unsealed, IMAGE_FILE, read),
      );
      rows.push(
        speedRow(`Reading a sealed layer ${read.name}`, layer, overlay, TARGET),
        speedRow(`Reading the image ${read.name}`, image, overlay),
      );
    }
    return rows;
  } finally {
    await daemon.deleteSandboxes();
    await daemon.stop();
    rmSync(work, { recursive: true, force: true });
  }
}
