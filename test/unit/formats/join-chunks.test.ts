import { Readable } from "node:stream";
import { expect, test } from "vitest";
import { joinChunks } from "../../../src/formats/join-chunks.ts";

const toSource = (...texts: string[]) => Readable.from(texts.map((text) => Buffer.from(text)));

async function readInto(texts: string[], source: AsyncIterable<Uint8Array>): Promise<string[]> {
  for await (const chunk of joinChunks(source, 3)) texts.push(Buffer.from(chunk).toString());
  return texts;
}

test("small chunks are joined in their order, and the last one may be short", async () => {
  expect(await readInto([], toSource("a", "", "bc", "defg", "h"))).toEqual(["abc", "defg", "h"]);
  expect(await readInto([], toSource(""))).toEqual([]);
});

test("the bytes before an error arrive before it", async () => {
  async function* fail() {
    yield* toSource("abc", "d");
    throw new Error("broken");
  }
  const texts: string[] = [];
  await expect(readInto(texts, fail())).rejects.toThrow("broken");
  expect(texts).toEqual(["abc", "d"]);
});

test("a reader that leaves ends the source", async () => {
  const source = toSource("abc", "def", "ghi");
  const chunks = joinChunks(source, 3);
  await chunks.next();
  await chunks.return();
  expect(source.destroyed).toBe(true);
});
