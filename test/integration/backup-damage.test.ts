/** Reads a backup with damage at every seventh byte. */
import { expect, it, onTestFinished } from "vitest";
import { readBackup } from "../../src/daemon/control/backups/read.ts";
import { HEADER, createBackup, splitPieces } from "../support/backup.ts";
import { sparseFile } from "../support/bundle.ts";

it("refuses a file that is cut or changed anywhere, or goes on", async () => {
  const file = await sparseFile();
  onTestFinished(() => file.close());
  const good = await createBackup(file, { header: { ...HEADER, files: "none" } });
  const bad: Buffer[] = [Buffer.concat([good, Buffer.alloc(1)])];
  for (let at = 0; at < good.length; at += 7) {
    bad.push(good.subarray(0, at), Buffer.from(good).fill(good[at]! ^ 1, at, at + 1));
  }
  for (const bytes of bad)
    await expect(readBackup(splitPieces(bytes))).rejects.toMatchObject({ code: "backup_invalid" });
});
