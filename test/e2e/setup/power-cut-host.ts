/** A daemon with real guests whose host can lose its power. */
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect } from "vitest";
import type { TestDaemon } from "../../support/daemon.ts";
import { startWebDaemon } from "../../support/guest-daemon.ts";
import { bootHost } from "../../support/host.ts";
import { SmallDisk } from "../../support/small-disk.ts";
import { scaled } from "../../support/time-scale.ts";

export let daemon: TestDaemon;
let disk: SmallDisk;
let dir: string;

/** Registers this setup's hooks in the calling test file. */
export function usePowerCutHost(): void {
  beforeAll(async () => {
    dir = await mkdtemp(join(tmpdir(), "tc-host-"));
    disk = await SmallDisk.make(8 * 1024 ** 3);
    const dataDir = join(disk.path, "data");
    await mkdir(dataDir);
    ({ daemon } = await startWebDaemon([], { dataDir }));
    disk.sync();
  });
  afterAll(async () => {
    await daemon.remove();
    await disk.remove();
    await rm(dir, { recursive: true });
  });
}

export const get = (id: string) => daemon.get(`/v1/sandboxes/${id}`);
export const until = (id: string, fields: object) =>
  expect.poll(() => get(id), { timeout: scaled(200_000), interval: 250 }).toMatchObject(fields);

export async function cutPower(): Promise<void> {
  disk.fail();
  await daemon.killAll();
  disk.mountCopy();
  await bootHost(daemon, dir);
}
