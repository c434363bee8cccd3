import { describe, expect, test } from "vitest";
import {
  JSON_LEVELS,
  decodeText,
  isTooDeep,
  parsePassword,
  parseBearerToken,
  visibleText,
} from "../../../../src/domain/index.ts";

const TEXT = 'data_dir = "/srv/Köln"\r\n';

const utf16 = (text: string, mark: number[], swap: boolean): Buffer => {
  const bytes = Buffer.from(text, "utf16le");
  return Buffer.concat([Buffer.from(mark), swap ? bytes.swap16() : bytes]);
};

describe("text as people save it", () => {
  test.each([
    ["UTF-8", Buffer.from(TEXT)],
    ["UTF-8 with a byte-order mark", Buffer.from(`\ufeff${TEXT}`)],
    ["UTF-16 as Windows saves it", utf16(TEXT, [0xff, 0xfe], false)],
    ["UTF-16 in the other byte order", utf16(TEXT, [0xfe, 0xff], true)],
  ])("%s is read", (_name, bytes) => {
    expect(decodeText(bytes, "the file")).toBe(TEXT);
  });

  test.each([
    ["Windows-1252", Buffer.from("a = 1\nb = K\xf6ln", "latin1")],
    ["a stray byte", Buffer.from("a\n\nK\xc3 n", "latin1")],
    ["a stray byte after letters", Buffer.from("Kö\xe4x", "latin1")],
    ["a cut character", Buffer.from("Kö").subarray(0, 2)],
    ["UTF-16 without a mark", Buffer.from(TEXT, "utf16le")],
    ["UTF-32", Buffer.from([0xff, 0xfe, 0, 0, 65, 0, 0, 0])],
    ["big-endian UTF-32", Buffer.from([0, 0, 0xfe, 0xff, 0, 0, 0, 65])],
    ["half a UTF-16 character", Buffer.from([0xff, 0xfe, 65])],
  ])("%s is refused", (_name, bytes) => {
    expect(() => decodeText(bytes, "the file")).toThrow(/^the file .*; save it as UTF-8$/);
  });
});

describe("a token", () => {
  test.each(["secret", "secret\r\n", "\n  secret \n\n"])(
    "%j is read without its margin",
    (text) => {
      expect(parseBearerToken(text, "the file")).toBe("secret");
    },
  );

  test.each([
    ["# for the API\nsecret", "a comment in line 1"],
    ["first\r\nsecond\r\n", "2 lines"],
    ["correct horse", "a blank"],
    ["Schlüssel", '"ü" (U+00FC)'],
    ["a\u200bb", "U+200B"],
    ["\r\n", "is blank"],
  ])("%j is refused, because no request could carry it", (text, detail) => {
    expect(() => parseBearerToken(text, "the file")).toThrow(detail);
  });
});

test("a password keeps its blanks, loses line breaks at its end, and has one line", () => {
  expect(parsePassword(" a b \r\n\n", "the file")).toBe(" a b ");
  expect(parsePassword("", "the file")).toBe("");
  expect(() => parsePassword("a\r\nb\r\n", "the file")).toThrow("the file has 2 lines");
});

test("text that was copied loses its invisible characters", () => {
  expect(visibleText("\ufeff 12D3\u200bKoo\r\n")).toBe("12D3Koo");
});

describe("the levels of JSON", () => {
  const nested = (levels: number) => "[".repeat(levels) + "]".repeat(levels);
  test.each([
    [nested(JSON_LEVELS), false],
    [nested(JSON_LEVELS + 1), true],
    ['{"a":'.repeat(5_000), true],
    ["[],".repeat(5_000), false],
    [JSON.stringify(`\\"${nested(5_000)}`), false],
    [`["\\\\",${nested(JSON_LEVELS)}]`, true],
    [`"${nested(5_000)}`, false],
  ])("%.20s…: too deep is %s", (text, expected) => {
    expect(isTooDeep(text)).toBe(expected);
  });
});
