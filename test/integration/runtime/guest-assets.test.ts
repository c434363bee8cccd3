/** Guest assets that are built again from packages of the distribution. */
import { createHash } from "node:crypto";
import { cpSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { installGuestAssets } from "../../../src/runtime/guest/guest-assets.ts";
import { guestAssets, guestDir } from "../../support/guest.ts";
import { recordingLog } from "../../support/source-ports.ts";

const work = mkdtempSync(join(tmpdir(), "tc-assets-"));
afterAll(() => rmSync(work, { recursive: true }));
const sha256 = (path: string) => createHash("sha256").update(readFileSync(path)).digest("hex");

describe("guest assets", () => {
  const copy = join(work, "guest");
  beforeAll(async () => {
    await guestAssets();
    cpSync(guestDir, copy, { recursive: true });
  });

  test("with a flipped byte are built again, bit for bit, and replaced atomically", async () => {
    const bytes = readFileSync(join(copy, "initramfs.cpio"));
    bytes[1_000_000] = (bytes[1_000_000] ?? 0) ^ 1;
    writeFileSync(join(copy, "initramfs.cpio"), bytes);
    const repaired = await installGuestAssets({ dir: copy, log: recordingLog() });
    expect(repaired.installed).toBe(true);
    expect(sha256(repaired.initramfs)).toBe(repaired.record.files["initramfs.cpio"].sha256);
    const other = { dir: join(work, "other"), log: recordingLog(), refresh: true };
    expect((await installGuestAssets(other)).record).toEqual(repaired.record);
    expect(readdirSync(work).filter((name) => name.startsWith(".guest-"))).toEqual([]);
  });
});
