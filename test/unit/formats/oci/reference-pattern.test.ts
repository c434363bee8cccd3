import { expect, test } from "vitest";
import { parseReferencePattern } from "../../../../src/formats/oci/reference-pattern.ts";

test.each([
  ["we*", "docker.io/library/web:1", true],
  ["web", "docker.io/library/web:1", true],
  ["docker.io/library/web:1", "web:1", true],
  ["we", "web:1", false],
  ["*:1.?", "web:1.5", true],
  ["*:1.?", "web:105", false],
  ["web:[^1-3]", "web:2", false],
  ["*", "docker.io/team/web:1", false],
  ["*/*", "docker.io/team/web:1", true],
  ["host:5000/web", "host:5000/web@sha256:00", true],
  ["host", "host:5000/web", false],
  ["*", "", false],
])("the pattern %s matches %j: %s", (pattern, reference, matches) => {
  expect(parseReferencePattern(pattern)(reference)).toBe(matches);
});

test.each(["[", "a[]", "a\\"])("the pattern %s is refused", (pattern) => {
  expect(() => parseReferencePattern(pattern)).toThrow("unfinished");
});
