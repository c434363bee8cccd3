import { expect, test } from "vitest";
import { seededRandom } from "../../../../src/domain/index.ts";
import { pickOne } from "../../../../src/gossip/ports/pick.ts";

const next = seededRandom(1);
const random = {
  bytes: (length: number) => Uint8Array.from({ length }, () => Math.floor(next() * 256)),
  uuid: () => "",
};

test.each([1, 5, 256, 257, 1_000])("each of %i peers can be picked", (count) => {
  const peers = Array.from({ length: count }, (_, index) => index);
  const picked = new Set(Array.from({ length: count * 20 }, () => pickOne(random, peers)));
  expect(picked.size).toBe(count);
});

test("nothing is picked from an empty cluster", () => {
  expect(pickOne(random, [])).toBeUndefined();
});
