import { expect, it } from "vitest";
import { json } from "../../../../../src/daemon/http/kit/response.ts";

const many = Array.from({ length: 3_001 }, (_, at) => ({ at, text: 'ü"'.repeat(30) }));

it.each([
  ["a list", many],
  ["a page", { none: undefined, 'a"b': 1, items: [undefined, ...many], next: new Date(0) }],
  ["lists in a short one", { nodes: [undefined, { replicas: many }, {}, { replicas: many }] }],
])("sends %s in pieces that are its JSON", async (_what, value) => {
  const pieces: Uint8Array[] = [];
  let turns = 0;
  for await (const piece of json(value).body as AsyncIterable<Uint8Array>) {
    if (pieces.push(piece) === 1) setImmediate(() => turns++);
  }
  expect(Buffer.concat(pieces).toString()).toBe(JSON.stringify(value));
  expect(pieces.length).toBeGreaterThan(2);
  expect(turns).toBe(1);
});
