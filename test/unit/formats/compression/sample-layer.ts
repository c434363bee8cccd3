/** A layer with text, random bytes and zeros, for the tests of decompression. */
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import type { TestLayer } from "../../../support/layers.ts";
import { applyLayers } from "../../../support/layers.ts";
import { listTree } from "../../../support/memory-tree.ts";
import { TarBuilder } from "../../../support/tar-builder.ts";

export const zstd = (bytes: Buffer, ...options: string[]): Buffer =>
  execFileSync("zstd", ["-q", "-c", ...options], { input: bytes, maxBuffer: 1e9 });

export const layer = new TarBuilder()
  .file("a", "hello")
  .file("random", randomBytes(300_000))
  .file("zeros", Buffer.alloc(1_000_000))
  .build();
export const names = async (input: TestLayer) =>
  listTree(await applyLayers([input])).map((line) => line.split("=")[0]);
export const all = ["a", "random", "zeros"];

/** Compresses the layer as two frames that follow a skippable frame. */
export function zstdFrames(): Buffer {
  const skippable = Buffer.from("502a4d1803000000abcdef", "hex");
  const halves = [layer.subarray(0, 70_000), layer.subarray(70_000)].map((half) => zstd(half));
  return Buffer.concat([skippable, ...halves]);
}
