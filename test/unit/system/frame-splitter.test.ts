import { expect, test } from "vitest";
import { createMessageSplitter } from "../../../src/system/frame-splitter.ts";

const LIMITS = { min: 4, max: 64 };

function encode(text: string, length = 4 + text.length): Buffer {
  const message = Buffer.from(`....${text}`);
  message.writeUInt32LE(length);
  return message;
}

test("frames arrive whole however the stream is cut, also if its memory is used again", () => {
  const texts = ["first", "", "x".repeat(60), "", "last"];
  const stream = Buffer.concat(texts.map((text) => encode(text)));
  for (let size = 1; size <= stream.length; size++) {
    const splitter = createMessageSplitter(LIMITS);
    const memory = new Uint8Array(size);
    const found: string[] = [];
    for (let start = 0; start < stream.length; start += size) {
      const piece = memory.subarray(0, stream.copy(memory, 0, start));
      for (const frame of splitter.read(piece)) found.push(frame.toString("utf8", 4));
      memory.fill(0xff);
    }
    expect(found).toEqual(texts);
  }
});

test.each([0, 3, 65, 2 ** 32 - 1])("the length %d is refused before a body arrives", (length) => {
  const frames = createMessageSplitter(LIMITS).read(
    Buffer.concat([encode("a"), encode("", length)]),
  );
  expect(frames.next().value).toEqual(encode("a"));
  expect(() => frames.next()).toThrow(`a message cannot have ${length} bytes`);
});
