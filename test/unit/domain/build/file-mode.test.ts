/** Symbolic modes, against what chmod does. */
import { execFileSync } from "node:child_process";
import { chmodSync, mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { parseModeChange } from "../../../../src/domain/index.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-mode-"));
afterAll(() => rmSync(dir, { recursive: true }));

test.each(["+x", "a-w", "u=rwX,go=rX", "g+s,o=", "ug+w-r", "go=u", "+t", "=r", "u+s", "750"])(
  "%s changes files as chmod does",
  (text) => {
    const modes = [0o644, 0o4711];
    const files = modes.map((mode) => {
      const file = join(dir, `${text} ${mode}`);
      writeFileSync(file, "");
      chmodSync(file, mode);
      return file;
    });
    execFileSync("sh", ["-c", 'umask 0; chmod -- "$@"', "sh", text, ...files]);
    const expected = files.map((file) => statSync(file).mode & 0o7777);
    expect(modes.map((mode) => parseModeChange(text)?.(mode, false))).toEqual(expected);
  },
);

test("X lets everybody enter a folder", () => {
  expect(parseModeChange("a=rX")?.(0o600, true)).toBe(0o555);
});

test.each(["", "x", "u", "u+q", "u+x,", "888"])("%j is no mode", (text) => {
  expect(parseModeChange(text)).toBeUndefined();
});
