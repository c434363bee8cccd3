/**
 * Builds versions of an image, and fetches each completely into one chunk store. Run by
 * scripts/bench/on-demand.mjs; prints one line of JSON with the store's bytes on disk.
 */
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assembleOciLayout } from "../../scripts/lib/oci-layout.mjs";
import { createRootfsBuilder } from "../../src/images/rootfs-builder.ts";
import { hostPlatform } from "../../src/images/source/platform.ts";
import { createImageSource } from "../../src/images/source/source.ts";
import { listDataChunks } from "../../src/domain/index.ts";
import { MIB, openChunkNode } from "../support/chunks.ts";
import { realClock as clock } from "../support/real-clock.ts";
import { recordingLog, steadyRandom } from "../support/source-ports.ts";
import { createSidecar } from "../support/storage.ts";
import { SwarmNet } from "../support/swarm.ts";

const [versions = 0, mebibytes = 0] = process.argv.slice(2).map(Number);
/** Each version replaces one of them with a longer one, which moves the files behind it. */
const FILES = 25;
const fileBytes = Math.floor((mebibytes * MIB) / FILES);
const threadEntry = new URL("../../dist/images/rootfs-thread.js", import.meta.url);

const root = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
const net = new SwarmNet(root);
const [holder, node] = [await openChunkNode(net, "holder"), await openChunkNode(net, "node")];
const source = createImageSource({ clock, random: steadyRandom, log: recordingLog() });
const builder = createRootfsBuilder({ clock, threadEntry });
const contents = Array.from({ length: FILES }, () => randomBytes(fileBytes));
const { signal } = new AbortController();

async function fetchVersion(version: number): Promise<void> {
  if (version > 0) contents[version % FILES] = randomBytes(fileBytes + 999 * version);
  const entries = contents.map((content, n) => ({ path: `f${n}`, type: "file" as const, content }));
  const layout = join(root, "image");
  rmSync(layout, { recursive: true, force: true });
  await assembleOciLayout(layout, { layers: [{ entries, compression: "none" }] });
  const platform = hostPlatform(process.arch);
  const image = await source.resolve(`oci:${layout}`, { platform, scratchDir: root });
  const id = `art-${version}`;
  const path = holder.store.scratchPath(id);
  const { manifest } = await builder.build(image, path, { sync: false });
  await image.close();
  const { artifact } = createSidecar(id, manifest);
  await holder.store.publish(path, manifest, { artifact });
  const { digest, ext4_size_bytes: size_bytes } = artifact;
  net.hold("holder", id, { artifact_id: id, digest, size_bytes, complete: true });
  await node.chunks.prepare(artifact, { signal });
  await node.chunks.supply(digest, listDataChunks(manifest), { signal });
  await holder.store.remove(id);
}

const measure = () =>
  Number.parseInt(execFileSync("du", ["-sB1", node.cache.dir], { encoding: "utf8" }));

try {
  await fetchVersion(0);
  const oneBytes = measure();
  for (let version = 1; version < versions; version++) await fetchVersion(version);
  console.log(JSON.stringify({ oneBytes, allBytes: measure() }));
} finally {
  await net.close();
  rmSync(root, { recursive: true, force: true });
}
