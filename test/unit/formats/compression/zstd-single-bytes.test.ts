/** Splits a zstd layer at every position. */
import { expect, it } from "vitest";
import { sha256 } from "../../../support/layers.ts";
import { all, layer, names, zstdFrames } from "./sample-layer.ts";

it("reads several frames and skips a skippable one, from pieces of one byte", async () => {
  expect(await names({ blob: zstdFrames(), diffId: sha256(layer), pieceBytes: 1 })).toEqual(all);
});
