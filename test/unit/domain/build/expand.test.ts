import { expect, test } from "vitest";
import { expandVariables, withoutVariables } from "../../../../src/domain/index.ts";

const values: Readonly<Record<string, string>> = { A: "one", EMPTY: "", FILE: "a.tar.gz" };
const expand = (text: string) => expandVariables(text, (name) => values[name]);

test.each([
  ["$A/${A}x$NONE.", "one/onex."],
  [String.raw`\$A \\$A \\\$A \n \\ C:\\x`, String.raw`$A \one \$A \n \\ C:\\x`],
  ["${EMPTY:-b} ${EMPTY-b} ${NONE:-${A}-${NONE:-c}} ${A:-b}", "b  one-c one"],
  ["/x${A:+:$A} ${EMPTY:+b}${EMPTY+c}${NONE+d}", "/x:one c"],
  ["${FILE%.*} ${FILE%%.*} ${FILE#*.} ${FILE##*.}", "a.tar a tar.gz gz"],
  ["${FILE/a/b} ${FILE//a/b} ${FILE//.}", "b.tar.gz b.tbr.gz atargz"],
  ["100$ $% $1$$", "100$ $% $1$$"],
  [String.raw`${"$"}{NONE:-a\}b}`, "a}b"],
  ["${A?no} ${A:?no}", "one one"],
])("expands %s", (text, expected) => {
  expect(expand(text)).toBe(expected);
});

test.each([
  ["${A", "without its }"],
  ["${A:-b", "without its }"],
  ["${}", "without the name"],
  ["${A^^}", "unknown operator after A"],
  ["${NONE:?give a version}", "needs a value for NONE: give a version"],
])("refuses %s", (text, message) => {
  expect(() => expand(text)).toThrow(message);
});

test.each(["plain", "$A", String.raw`\$A\\$`, "a\\", "${A}$"])("keeps %s as it is", (text) => {
  expect(expand(withoutVariables(text))).toBe(text);
});
