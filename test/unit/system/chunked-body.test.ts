import { expect, it } from "vitest";
import { ChunkedReader, toChunk } from "../../../src/system/chunked-body.ts";

function read(body: string, pieceBytes = body.length) {
  const [reader, bytes, parts] = [new ChunkedReader(), Buffer.from(body), [] as Buffer[]];
  for (let at = 0; at < bytes.length; at += pieceBytes)
    parts.push(...reader.read(bytes.subarray(at, at + pieceBytes)));
  return [String(Buffer.concat(parts)), reader.isEnded];
}

it("reads a body however it is divided, and nothing after its end", () => {
  const first = String(Buffer.concat(toChunk([Buffer.from("a\r\n"), Buffer.from("0123456789")])));
  const body = `${first}A;name=value\r\n0\r\n\r\nabcde\r\n0\r\n\r\n1\r\nx\r\n`;
  for (let bytes = 1; bytes <= body.length; bytes++)
    expect(read(body, bytes)).toEqual(["a\r\n01234567890\r\n\r\nabcde", true]);
  expect(read(first)).toEqual(["a\r\n0123456789", false]);
});

it.each(["\r\n", "x\r\n", "-1\r\n", "1\n", "1\r\nab\r\n", "1\r\na1\r\n", "1".repeat(2_000)])(
  "refuses the malformed body %#",
  (body) => expect(() => read(body)).toThrow("malformed"),
);
