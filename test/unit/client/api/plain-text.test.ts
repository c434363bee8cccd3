import { expect, it } from "vitest";
import { json, lines, table } from "../../../../src/cli/kit/table.ts";
import { CLEAR_LINE, formatOutput } from "../../../../src/client/api/plain-text.ts";

const REASON = "unpaid\u001b[2J\u009b1m\u0007\r\nnote: fine";
const SHOWN = "unpaid\\u001b[2J\\u009b1m\\u0007 note: fine";

it("prints a text within a message as one line without control characters", () => {
  expect(formatOutput(`note: ${REASON}\n`)).toBe(`note: ${SHOWN}\n`);
  expect(formatOutput(lines([["reason", REASON]]))).toBe(`reason: ${SHOWN}\n`);
});

it("prints the program's own lines and sequences", () => {
  expect(formatOutput([CLEAR_LINE, "a\tb\n", ["\n", "Köln"]])).toBe("\r\u001b[2Ka\tb\n\nKöln");
});

it("aligns a table by the escaped cells", () => {
  expect(formatOutput(table(["A", "B"], [["\u0007", "b"]]))).toBe("A       B\n\\u0007  b\n");
});

it("keeps the values of JSON", () => {
  const value = { reason: REASON, [REASON]: ["\u007f\\"] };
  const printed = formatOutput(json(value));
  expect(JSON.parse(printed)).toEqual(value);
  expect(printed).not.toMatch(/[^\n -~]/);
});
