import { expect, test } from "vitest";
import {
  type ExportEntry,
  planExport,
} from "../../../../../src/client/docker-api/buildkit/export-plan.ts";

/** Each entry is `KIND NAME [TARGET]`. */
function plan(archive: string, ignoresCase = false): string {
  const entries = archive.split(", ").map((line, offset) => {
    const [kind, name, linkName = ""] = line.split(" ");
    return {
      kind,
      name,
      linkName,
      mode: 0o755,
      mtimeSeconds: 0,
      sizeBytes: 1,
      offset,
    } as ExportEntry;
  });
  return planExport(entries, ignoresCase)
    .entries.map(({ kind, name, linkName }) => `${kind} ${name} ${linkName}`.trim())
    .join(", ");
}

test.each([
  ["file ../a", "not inside"],
  ["file /a", "not inside"],
  ["directory ./", "not inside"],
  ["directory a/, directory a/..", "not inside"],
  ["symlink a /outside, file a/b", "parent is not a folder"],
  ["file a, symlink a /outside", "twice"],
  ["hardlink a ../outside", "names no file"],
  ["symlink a /outside, hardlink b a/c", "names no file"],
  ["directory a/, hardlink b a", "names no file"],
])("the export of %s is refused", (archive, reason) => {
  expect(() => plan(archive)).toThrow(reason);
});

test.each([
  ["file a.b, directory a/, file a/b", "directory a, file a/b, file a.b"],
  ["file z, hardlink a z", "file a, hardlink z a"],
  ["file a ../outside", "file a"],
  ["symlink a /outside, hardlink b a", "symlink a /outside, symlink b /outside"],
  ["blockdev a, hardlink b a, fifo c, file d", "file d"],
  ["directory etc/, directory tmp/, file tmp/a", "directory tmp, file tmp/a"],
])("%s is exported as %s", (archive, expected) => {
  expect(plan(archive)).toBe(expected);
});

test("a link cannot replace a file where names ignore their case", () => {
  const archive = "file A, symlink a /outside";
  expect(plan(archive)).toBe(archive);
  expect(() => plan(archive, true)).toThrow("differ only in case");
});
