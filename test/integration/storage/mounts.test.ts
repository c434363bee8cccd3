/** Disks that are mounted late or disappear, with real mounts. */
import { execFileSync } from "node:child_process";
import { mkdir, rename, rm, symlink, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { watchMounts } from "../../../src/daemon/control/disk/mounts.ts";
import { assertKnownFormats } from "../../../src/daemon/start/formats.ts";
import { recordedLog, withFolder } from "../../support/storage.ts";

const FOLDERS = ["artifacts", "templates"];

async function withMounts(
  work: (tools: {
    dataDir: string;
    watch: () => ReturnType<typeof watchMounts>;
    reported: string[];
  }) => Promise<void>,
): Promise<void> {
  await withFolder(async (dataDir) => {
    for (const name of FOLDERS) await mkdir(join(dataDir, name));
    const reported: string[] = [];
    const watch = () => {
      const mounts = watchMounts(dataDir, FOLDERS, recordedLog());
      mounts.onMoved((reason) => reported.push(reason));
      return mounts;
    };
    await work({ dataDir, watch, reported });
  });
}

describe("the folders seen at the start", () => {
  it.each(["", "artifacts", "templates"])("are others when a disk is mounted over %j", (folder) =>
    withMounts(async ({ dataDir, watch, reported }) => {
      const mounts = watch();
      mounts.assertSame();
      const path = join(dataDir, folder);
      execFileSync("mount", ["-t", "tmpfs", "tmpfs", path]);
      try {
        expect(() => mounts.assertSame()).toThrow(/is on another filesystem, or was replaced/);
        expect(mounts.changed()).toBeDefined();
        // A restarted daemon takes the current folders.
        if (folder !== "") watch().assertSame();
      } finally {
        execFileSync("umount", [path]);
      }
      expect(reported).toHaveLength(1);
    }),
  );

  it("count as changed when their disk disappears or another folder takes their place", () =>
    withMounts(async ({ dataDir, watch, reported }) => {
      const path = join(dataDir, "templates");
      execFileSync("mount", ["-t", "tmpfs", "tmpfs", path]);
      const mounted = watch();
      execFileSync("umount", [path]);
      expect(mounted.changed()).toMatch(/^templates is on another/);
      const mounts = watch();
      await rename(path, `${path}.away`);
      expect(mounts.changed()).toBe("templates does not exist any more");
      expect(reported).toHaveLength(2);
    }));

  it("cause no restart while they cannot be checked", () =>
    withMounts(async ({ dataDir, watch, reported }) => {
      const mounts = watch();
      const path = join(dataDir, "templates");
      await rename(path, `${path}.away`);
      await symlink("templates", path);
      expect(() => mounts.assertSame()).toThrow(/templates cannot be examined: ELOOP/);
      await rm(path);
      await rename(`${path}.away`, path);
      mounts.assertSame();
      expect(reported).toEqual([]);
    }));
});

describe("a data folder with a file from a newer release", () => {
  const HEX = "a".repeat(64);
  it.each([
    ["cluster.json", '{"format":2}'],
    ["identity.key", '{"version":2}'],
    ["guest/guest.json", '{"format":2}'],
    ["templates/snap-1/snapshot.json", '{"format":4}'],
    ["templates/snap-1/.templatecenter.json", '{"format":2}'],
    ["sandboxes/sb-1/vm.json", '{"format":2}'],
    [`artifacts/sha256/${HEX}/rfs-1.json`, '2:{"artifact":{}}'],
  ])("is refused for %s, naming both versions", (name, text) =>
    withFolder(async (dataDir) => {
      await assertKnownFormats(dataDir);
      await mkdir(join(dataDir, name, ".."), { recursive: true });
      const newer = Number(/\d/.exec(text)?.[0]);
      await writeFile(join(dataDir, name), text.replace(`${newer}`, `${newer - 1}`));
      await assertKnownFormats(dataDir);
      await writeFile(join(dataDir, name), text);
      const looking = assertKnownFormats(dataDir);
      await expect(looking).rejects.toMatchObject({ code: "catalog_too_new" });
      await expect(looking).rejects.toThrow(
        `${join(dataDir, name)} was stored in version ${newer}, but this release knows at most ${newer - 1}: install`,
      );
    }),
  );
});
