// Measures the time from image to ext4: against gunzip alone; from a registry; for eight layers on
// one core and on two; and for three unlike images against umoci, mke2fs and sha256sum. Neither
// side flushes to the disk.
import { createReadStream, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createGunzip } from "node:zlib";
import { compileProgram } from "../lib/program.mjs";
import {
  debianImages,
  eightLayers,
  findLayer,
  largeFiles,
  run,
  smallFiles,
} from "./image-inputs.mjs";
import { build, buildInside } from "./image-process.mjs";
import { median, printRow } from "./table.mjs";

const RUNS = 5;
/** For measurements that take several seconds. */
const FEW_RUNS = 3;

const middle = (runs, field) => median(runs.map((one) => one[field]));
const ms = (value) => `${value.toFixed(0)} ms`;

async function gunzipMs(file) {
  const began = performance.now();
  let bytes = 0;
  const input = createReadStream(file, { highWaterMark: 2 ** 20 });
  for await (const piece of input.pipe(createGunzip({ chunkSize: 2 ** 18 }))) bytes += piece.length;
  return { ms: performance.now() - began, bytes };
}

/** Measures the same work with standard tools: unpack, create the filesystem, hash the file. */
function baselineMs(image, work) {
  const bundle = join(work, "bundle");
  const file = join(work, "baseline.ext4");
  rmSync(bundle, { recursive: true, force: true });
  rmSync(file, { force: true });
  const began = performance.now();
  run("umoci", ["unpack", "--image", image, bundle]);
  run("truncate", ["-s", "1G", file]);
  run("/sbin/mke2fs", ["-q", "-t", "ext4", "-d", join(bundle, "rootfs"), file]);
  run("sha256sum", [file]);
  return performance.now() - began;
}

/** Interleaves the measurements, so that all run under equal load. */
async function interleave(count, ...measurements) {
  const results = measurements.map(() => []);
  for (let i = 0; i < count; i++) {
    for (const [index, measure] of measurements.entries()) results[index].push(await measure());
  }
  return results;
}

export async function benchImageSpeed() {
  const { dir, references } = await debianImages();
  const eight = await eightLayers(dir);
  const { startDockerRegistry } = await import(await compileProgram("test/support/registry.ts"));
  const registry = await startDockerRegistry();
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const output = join(work, "ours.ext4");
  try {
    await registry.push(references.v1, "debian:bench");
    const [gunzip, local, remote] = await interleave(
      RUNS,
      () => gunzipMs(findLayer(join(dir, "v1"))),
      () => buildInside(references.v1, output),
      () => buildInside(`http://${registry.host}/debian:bench`, output),
    );
    return [gunzipRow(local, gunzip), registryRow(local, remote), await layersRow(eight, output)];
  } finally {
    await registry.stop();
    rmSync(work, { recursive: true, force: true });
  }
}

const formatRuns = (runs) =>
  `${ms(middle(runs, "insideMs"))} (${ms(middle(runs, "cpuMs"))} of processor time)`;

function gunzipRow(local, gunzip) {
  const ratio = middle(local, "insideMs") / middle(gunzip, "ms");
  const phase = (name) => ms(median(local.map(({ timings }) => timings[name])));
  return printRow({
    name: "Debian image to verified ext4 in process, median",
    ours: `${formatRuns(local)}, with ${phase("pulling_ms")} before the first byte and ${phase("building_ext4_ms")} after the last,`,
    reference: `${ms(middle(gunzip, "ms"))} of Node's gunzip alone`,
    ratio: ratio.toFixed(2),
    target: "at most 1.6",
    met: ratio <= 1.6,
  });
}

function assertSame(runs) {
  if (new Set(runs.map(({ digest }) => digest)).size > 1) throw new Error("the builds differ");
}

function registryRow(local, remote) {
  assertSame([...local, ...remote]);
  const ratio = middle(remote, "insideMs") / middle(local, "insideMs");
  return printRow({
    name: "The same from docker-registry on loopback, which shares the cores, median",
    ours: formatRuns(remote),
    reference: `${formatRuns(local)} from the local file`,
    ratio: ratio.toFixed(2),
    target: "at most 1.1",
    met: ratio <= 1.1,
  });
}

async function layersRow(reference, output) {
  const on = (cores) => () => buildInside(reference, output, { cores });
  const [one, two] = await interleave(FEW_RUNS, on(1), on(2));
  assertSame([...one, ...two]);
  const { threadsMs, cpuMs } = await buildInside(reference, output, { cores: 2, watched: true });
  // The tree thread is the last one that a build starts.
  const tree = threadsMs.at(-1);
  const ratio = middle(one, "insideMs") / middle(two, "insideMs");
  const row = printRow({
    name: "The same files in eight layers, speed-up from one core to two, median",
    ours: formatRuns(two),
    reference: formatRuns(one),
    ratio: ratio.toFixed(2),
    target: "at least 1.6",
    met: ratio >= 1.6,
  });
  console.log(
    `  longest serial stage: the tree thread (tar, placement, chunk hashes, metadata), ` +
      `${ms(tree)} of ${ms(cpuMs)}; decoders: ${threadsMs.slice(-3, -1).map(ms).join(" and ")}`,
  );
  return row;
}

export async function benchImageTools() {
  const { dir, references } = await debianImages();
  const images = [
    ["Debian with Python", references.v1, 6],
    ["Many small files", await smallFiles(dir), 6],
    ["Three layers of one large file", await largeFiles(dir), 7],
  ];
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  try {
    const rows = [];
    for (const image of images) rows.push(await toolsRow(...image, work));
    return rows;
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

async function toolsRow(name, reference, minSpeedUp, work) {
  const [ours, tools] = await interleave(
    FEW_RUNS,
    () => build(reference, join(work, "ours.ext4")),
    () => baselineMs(reference.slice("oci:".length), work),
  );
  assertSame(ours);
  const what = `${Math.round(ours[0].data_bytes / 1e6)} MB, ${ours[0].entries} entries`;
  const ratio = median(tools) / middle(ours, "ms");
  const pairs = ours.map((one, at) => (tools[at] / one.ms).toFixed(1)).join(", ");
  return printRow({
    name: `${name} (${what}) to verified ext4, process start included, median`,
    ours: ms(middle(ours, "ms")),
    reference: `${ms(median(tools))} of umoci unpack + mke2fs -d + sha256sum`,
    ratio: `${ratio.toFixed(1)}; single pairs: ${pairs}`,
    target: `at least ${minSpeedUp} times faster`,
    met: ratio >= minSpeedUp,
  });
}
