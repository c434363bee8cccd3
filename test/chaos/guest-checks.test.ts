/** Shows that the checks of the chaos run with real guests notice their violations. */
import { mkdir, mkdtemp, rm, utimes, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { DiskWatch } from "./disk-watch.ts";
import { checkGuests, listPromised, type Guest } from "./guest-checks.ts";
import type { Sight } from "./sight.ts";

describe("the watch on the hosts' disks", () => {
  let dir: string;
  let watch: DiskWatch;
  let seconds = 0;

  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "tc-watch-"));
    const toHost = (name: string) => ({
      name,
      daemon: { dataDir: join(dir, name) },
      isDiskFailing: false,
    });
    watch = new DiskWatch(["a", "b"].map(toHost));
  });
  afterEach(() => rm(dir, { recursive: true }));

  async function write(path: string): Promise<void> {
    await mkdir(dirname(join(dir, path)), { recursive: true });
    await writeFile(join(dir, path), "");
    await utimes(join(dir, path), 0, ++seconds);
  }

  /** @param writers for each sample, the hosts on which the guest has written */
  async function sample(...writers: string[]): Promise<string[]> {
    const found: string[] = [];
    for (const hosts of writers) {
      for (const host of hosts) await write(`${host}/sandboxes/box/disk/overlays/a`);
      found.push(...watch.sample().violations);
    }
    return found;
  }

  it("distinguishes two running owners from a move", async () => {
    expect(await sample("ab", "a", "ab", "b", "b", "b")).toEqual([]);
    expect(await sample("ab", "ab", "ab")).toEqual(["two owners: box runs on a and b"]);
  });

  it("notices the removal of an image's last copy", async () => {
    watch.images.add("ff");
    await write("b/artifacts/sha256/ff/rootfs.ext4");
    expect(await sample("", "", "")).toEqual([]);
    await rm(join(dir, "b"), { recursive: true });
    expect(await sample("", "", "")).toEqual(["deleted: the last whole copy of ff"]);
  });
});

describe("the checks of guests", () => {
  const folders = ["/memory", "/root"];
  const guest: Guest = {
    id: "box",
    template: "t",
    folders,
    isDurable: true,
    word: "w2",
    isHurt: false,
  };
  const sight = (node: string, ...statuses: string[]) => {
    const sandboxes = statuses.map((status) => ({ sandbox_id: "box", template_id: "t", status }));
    return { node, sandboxes, files: [], templates: [], artifacts: [] } as unknown as Sight;
  };
  const check = (sights: Sight[], change: Partial<Guest> = {}) => [
    ...checkGuests(sights, { guests: [{ ...guest, ...change }], deleted: new Set() }),
  ];

  it("want a sandbox on exactly one node", () => {
    expect(check([sight("a", "RUNNING"), sight("b")])).toEqual([]);
    expect(check([sight("a", "RUNNING"), sight("b", "PAUSED")])).toEqual([
      "two owners: box is on a and b",
    ]);
    expect(check([sight("a", "STOPPED")])).toEqual(["lost: box is STOPPED"]);
  });

  it("excuse a failed disk, but not the loss of an acknowledged checkpoint", () => {
    expect(check([sight("a")], { isHurt: true })).toEqual([]);
    expect(check([sight("a")], { isHurt: true, saved: "w1" })).toEqual(["lost: box is absent"]);
    expect(listPromised(guest)).toEqual(["/memory/w2", "/root/w2"]);
    expect(listPromised({ ...guest, isHurt: true, saved: "w1" })).toEqual(["/memory/w1"]);
  });
});
