/**
 * A daemon with real guests whose host can lose its power. Its catalog has a disk of its own, so that
 * the catalog's flushes do not save other files by chance.
 */
import { cp, mkdir, mkdtemp, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect } from "vitest";
import type { TestDaemon } from "../../support/daemon.ts";
import { skipTrial, startWebDaemon } from "../../support/guest-daemon.ts";
import { bootHost } from "../../support/host.ts";
import { SmallDisk } from "../../support/small-disk.ts";
import { scaled } from "../../support/time-scale.ts";

export let daemon: TestDaemon;
let disk: SmallDisk;
let catalogDisk: SmallDisk;
let dir: string;

/** Registers this setup's hooks in the calling test file. */
export function usePowerCutHost(): void {
  beforeAll(async () => {
    dir = await mkdtemp(join(tmpdir(), "tc-host-"));
    disk = await SmallDisk.makeForPowerCuts(8 * 1024 ** 3);
    catalogDisk = await SmallDisk.makeForPowerCuts(256 * 1024 ** 2);
    const dataDir = join(disk.path, "data");
    await mkdir(dataDir);
    ({ daemon } = await startWebDaemon([], { dataDir }));
    await daemon.stop();
    const [link, catalog] = [join(dataDir, "catalog"), join(catalogDisk.path, "catalog")];
    await cp(link, catalog, { recursive: true });
    await rm(link, { recursive: true });
    await symlink(catalog, link);
    await daemon.start();
    flushDisks();
  });
  afterAll(async () => {
    await daemon.remove();
    await disk.remove();
    await catalogDisk.remove();
    await rm(dir, { recursive: true });
  });
}

export const get = (id: string) => daemon.get(`/v1/sandboxes/${id}`);
export const until = (id: string, fields: object) =>
  expect.poll(() => get(id), { timeout: scaled(200_000), interval: 250 }).toMatchObject(fields);

export function flushDisks(): void {
  disk.sync();
  catalogDisk.sync();
}

export async function cutPower(): Promise<void> {
  disk.fail();
  catalogDisk.fail();
  await daemon.killAll();
  disk.mountCopy();
  catalogDisk.mountCopy();
  await skipTrial(daemon.dataDir);
  await bootHost(daemon, dir);
}
