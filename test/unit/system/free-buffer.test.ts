import { expect, test } from "vitest";
import { freeBuffer } from "../../../src/system/free-buffer.ts";

test("a large buffer is freed, but neither a part of one nor a small one", () => {
  const large = Buffer.alloc(65_536);
  const small = Buffer.alloc(16_384);
  freeBuffer(large.subarray(1));
  freeBuffer(small);
  expect([large.length, small.length]).toEqual([65_536, 16_384]);
  freeBuffer(large);
  freeBuffer(large);
  expect(large.buffer.byteLength).toBe(0);
});
