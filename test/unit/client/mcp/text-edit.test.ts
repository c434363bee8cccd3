import { expect, test } from "vitest";
import { type Edit, applyEdit } from "../../../../src/client/mcp/text-edit.ts";

/** Each character of these strings is one byte. */
function edit(file: string, before: string, after: string, more: Partial<Edit> = {}): string {
  const toBytes = (text: string) => Buffer.from(text, "latin1");
  const wanted = { before: toBytes(before), after: toBytes(after), isText: true };
  const { bytes } = applyEdit(toBytes(file), { ...wanted, replacesAll: false, ...more });
  return bytes.toString("latin1");
}

test.each([
  ["patterns of replace()", "a b c", "b", "$&$1", "a $&$1 c"],
  ["a deletion", "a\nb\n", "b\n", "", "a\n"],
  ["CRLF", "a\r\nb\r\nc\r\n", "a\nb", "x\ny\nz", "x\r\ny\r\nz\r\nc\r\n"],
  ["a match from line end to line end", "a\r\nb\r\nc", "\nb\n", "\n", "a\r\nc"],
  ["a last line without an end", "a\r\nb", "b", "b\nc", "a\r\nb\r\nc"],
  ["an LF line among CRLF", "a\r\nb\nc\r\n", "b", "x\ny", "a\r\nx\ny\nc\r\n"],
  ["carriage returns that are given", "a\r\nb\r\n", "a\r\n", "a\n", "a\nb\r\n"],
  ["a lone carriage return", "a\r\r\nb\rc", "c", "d", "a\r\r\nb\rd"],
  ["a byte-order mark", "\xef\xbb\xbfa", "a", "\xc3\xa9", "\xef\xbb\xbf\xc3\xa9"],
  ["Latin-1", "caf\xe9 = 1\xff", "1", "2", "caf\xe9 = 2\xff"],
])("an edit keeps the other bytes: %s", (_name, file, before, after, expected) => {
  expect(edit(file, before, after)).toBe(expected);
});

test("replace_all gives each match the end of its own line", () => {
  expect(edit("a\r\na\naaa\r\n", "a", "b\n", { replacesAll: true })).toBe(
    "b\r\n\r\nb\n\nb\r\nb\r\nb\r\n\r\n",
  );
  expect(edit("aaa", "aa", "b", { replacesAll: true })).toBe("ba");
});

test("bytes are taken as they are", () => {
  expect(edit("a\0\xe9\r\n", "\xe9", "\n\xff", { isText: false })).toBe("a\0\n\xff\r\n");
});

test.each([
  ["a b", "c", "d", "does not contain"],
  ["a a", "a", "b", "more than once"],
  ["aaa", "aa", "b", "more than once"],
  ["a\r\na\n", "a\n", "b", "more than once"],
  ["a", "", "b", "empty"],
  ["caf\xe9", "caf", "th\xc3\xa9", "not UTF-8"],
  ["a\0b\0", "a", "xy", "not UTF-8"],
])("in %j, replacing %j by %j is refused", (file, before, after, why) => {
  expect(() => edit(file, before, after)).toThrow(why);
});

test("an edit whose matches multiply its new text is refused", () => {
  const [file, after] = ["a".repeat(100_000), "b".repeat(100_000)];
  expect(() => edit(file, "a", after, { replacesAll: true })).toThrow("the limit of 16 MiB");
});
