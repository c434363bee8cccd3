import { chmodSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { defaultGuestDir } from "../../../../src/daemon/host/guest-folder.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-guest-folder-"));
afterAll(() => rmSync(dir, { recursive: true }));

test("guest assets are in the data folder if the system's folder cannot be written", () => {
  // Not even root can create a folder below a file.
  writeFileSync(join(dir, "file"), "");
  const closed = join(dir, "file/guest");
  expect(defaultGuestDir("/data", closed)).toBe("/data/guest");
});

test("guest assets that are installed for all daemons are used by each", () => {
  const shared = join(dir, "shared");
  expect(defaultGuestDir("/data", shared)).toBe(shared);
  mkdirSync(shared);
  writeFileSync(join(shared, "guest.json"), "{}");
  chmodSync(shared, 0o555);
  onTestFinished(() => chmodSync(shared, 0o755));
  expect(defaultGuestDir("/data", shared)).toBe(shared);
});
