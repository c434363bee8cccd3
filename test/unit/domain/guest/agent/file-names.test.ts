import { isUtf8 } from "node:buffer";
import { expect, test } from "vitest";
import {
  decodeFileName,
  describeFileName,
  encodeFileName,
  isFileNameText,
} from "../../../../../src/domain/index.ts";

/** The bytes at which UTF-8's rules change, and those of U+FFFD and the byte-order mark. */
const EDGES = Buffer.from(
  "4539 80 8f 90 9f a0 bb bd bf c0 c2 e0 ed ef f0 f4 ff".replaceAll(" ", ""),
  "hex",
);

const listNames = (length: number): number[][] =>
  length === 0
    ? [[]]
    : listNames(length - 1).flatMap((name) => [...EDGES].map((byte) => [...name, byte]));

test("every name has one text, which passes a URL, and a name in UTF-8 is its own text", () => {
  const names = [...listNames(3), ...listNames(2).map((end) => [0xf0, 0x9f, ...end, 0xff])];
  const failed = names
    .map((name) => Buffer.from(name))
    .filter((bytes) => {
      const text = decodeURIComponent(encodeURIComponent(decodeFileName(bytes)));
      const isPlain = text === bytes.toString();
      return (
        !bytes.equals(encodeFileName(text)) || !isFileNameText(text) || isPlain !== isUtf8(bytes)
      );
    });
  expect(failed).toEqual([]);
});

test("only the bytes that are not UTF-8 are written out", () => {
  const text = decodeFileName(Buffer.concat([Buffer.from("é\uFFFD😀"), Buffer.of(0xe9, 0x41)]));
  expect(text).toBe("é\uFFFD😀\uFFFD\0E9A");
  expect(describeFileName(text)).toBe("é\uFFFD😀\\xE9A");
});

test.each([
  ["a NUL alone", "a\0E9"],
  ["a slash", "\uFFFD\x002F"],
  ["lower-case digits", "\uFFFD\0e9"],
  ["bytes that are UTF-8", "\uFFFD\0C3\uFFFD\0A9"],
  ["a lone surrogate", "\uDCE9"],
])("a text with %s is no name", (_what, text) => {
  expect(isFileNameText(text)).toBe(false);
});
