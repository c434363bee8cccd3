import { createHook } from "node:async_hooks";
import { randomBytes } from "node:crypto";
import { expect, it } from "vitest";
import { zlibCompressor } from "../../../../src/gossip/index.ts";

/** Counts how often zlib needs the event loop while `work` runs. */
async function countTurns(work: () => Promise<unknown>): Promise<number> {
  const streams = new Set<number>();
  let turns = 0;
  const hook = createHook({
    init(id, type) {
      if (type === "ZLIB") streams.add(id);
    },
    before(id) {
      if (streams.has(id)) turns++;
    },
  }).enable();
  await work();
  hook.disable();
  return turns;
}

it("compresses and decompresses any input in very few turns of the event loop", async () => {
  for (const length of [1, 64 * 1024, 2 * 1024 * 1024]) {
    for (const bytes of [randomBytes(length), Buffer.alloc(length, "words ")]) {
      let inflated: Uint8Array = new Uint8Array();
      const turns = await countTurns(async () => {
        const deflated = await zlibCompressor.deflate(bytes);
        inflated = await zlibCompressor.inflate(deflated, length);
      });
      expect(bytes.equals(inflated)).toBe(true);
      expect(turns).toBeLessThanOrEqual(4);
    }
  }
});

it("refuses data that decompresses to more than the limit", async () => {
  const deflated = await zlibCompressor.deflate(Buffer.alloc(65_536, "words "));
  await expect(zlibCompressor.inflate(deflated, 65_535)).rejects.toThrow();
});
