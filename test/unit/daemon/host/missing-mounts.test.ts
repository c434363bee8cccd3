import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { findMissingMount } from "../../../../src/daemon/host/missing-mounts.ts";

const dir = await mkdtemp(join(tmpdir(), "tc-mounts-"));
afterAll(() => rm(dir, { recursive: true }));

test.each([
  ["LABEL=a /srv/my\\040disk ext4 nofail 0 2", [], "/srv/my disk"],
  ["LABEL=a /srv/my\\040disk/ ext4 nofail 0 2", ["/srv/my\\040disk"], undefined],
  ["LABEL=a\t/srv/my\\040disk/data/catalog\text4", [], "/srv/my disk/data/catalog"],
  ["  # LABEL=a /srv ext4\n#old /srv ext4", [], undefined],
  ["LABEL=a /srv/my ext4\n/dev/sda2 none swap\n/dev/sda1 / ext4", [], undefined],
])("with the fstab %j and the mounts %j, %j is missing", async (lines, mounted, missing) => {
  const files = { fstab: join(dir, "fstab"), mountInfo: join(dir, "mountinfo") };
  await writeFile(files.fstab, lines);
  const rows = ["/", ...mounted].map((point) => `36 35 98:0 / ${point} rw - ext4 /dev/x rw\n`);
  await writeFile(files.mountInfo, rows.join(""));
  expect(await findMissingMount("/srv/my disk/data", files)).toBe(missing);
});
