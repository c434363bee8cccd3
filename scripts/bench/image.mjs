// Measures image to ext4: peak memory; equal bytes on two Node.js versions; and chunks shared by
// two versions of an image. image-speed.mjs has the times.
import { spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { OLDEST_NODE, downloadNode } from "../lib/node-releases.mjs";
import { debianImages, eightLayers, largeImage, run } from "./image-inputs.mjs";
import { build } from "./image-process.mjs";
import { printRow } from "./table.mjs";

function sharedRatio(one, other) {
  const hashes = (file) => {
    const bytes = readFileSync(file).subarray(24);
    return Array.from({ length: bytes.length / 32 }, (_, i) =>
      bytes.toString("latin1", i * 32, (i + 1) * 32),
    ).filter((hash) => hash !== "\0".repeat(32));
  };
  const known = new Set(hashes(one));
  const all = hashes(other);
  return all.filter((hash) => known.has(hash)).length / all.length;
}

export async function benchImage() {
  const { dir, references } = await debianImages();
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const rows = [];
  try {
    const output = join(work, "ours.ext4");
    rows.push(...(await sameBytes(references.v1, work)));
    const manifests = ["v1", "v2"].map((version) => join(work, `${version}.chunks`));
    await build(references.v1, output, { flags: ["--manifest", manifests[0]] });
    await build(references.v2, output, { flags: ["--manifest", manifests[1]] });
    const shared = sharedRatio(...manifests);
    rows.push(
      printRow({
        name: "64 KiB chunks that a version with 4 % changed data shares with the one before",
        ours: `${(shared * 100).toFixed(1)} %`,
        ratio: shared.toFixed(3),
        target: "at least 90 %",
        met: shared >= 0.9,
      }),
    );
    rows.push(
      await memoryRow("the Debian image", references.v1, output),
      await memoryRow("the same in eight layers", await eightLayers(dir), output),
      await memoryRow("an image with a layer of 2.25 GiB", await largeImage(work), output),
    );
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
  return rows;
}

async function memoryRow(what, reference, output) {
  const { peak } = await build(reference, output, { watched: true });
  const ours = `${peak.toFixed(0)} MB`;
  const name = `Peak memory, ${what}`;
  return printRow({ name, ours, ratio: ours, target: "at most 240 MB", met: peak <= 240 });
}

async function sameBytes(reference, work) {
  const digests = [];
  for (const node of [process.execPath, downloadNode(work, OLDEST_NODE)]) {
    const output = join(work, "same.ext4");
    await build(reference, output, { node });
    digests.push(run("sha256sum", [output]).toString().slice(0, 64));
    const version = spawnSync(node, ["--version"]).stdout.toString().trim();
    console.log(`  ${version}: ${digests.at(-1)}`);
  }
  return [
    printRow({
      name: `Two builds of one digest, on this Node.js and on ${OLDEST_NODE}: SHA-256 of the files`,
      ours: digests[0] === digests[1] ? "identical" : "different",
      ratio: "1",
      target: "identical",
      met: digests[0] === digests[1],
    }),
  ];
}
