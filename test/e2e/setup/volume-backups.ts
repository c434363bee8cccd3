/** Backups with volumes, made in the cluster of `volume-pair.ts` and restored into a new node. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll } from "vitest";
import type { TestDaemon } from "../../support/daemon.ts";
import { startWebDaemon } from "../../support/guest-daemon.ts";
import { cli } from "../../support/web-cluster.ts";
import { useVolumePair } from "./volume-pair.ts";

let dir: string;
/** In no cluster. */
export let fresh: TestDaemon;

export const toFile = (name: string): string => join(dir, name);

/** Runs a script in a new sandbox that has the volume at /data. */
export const runWith = (daemon: TestDaemon, volume: string, script: string) =>
  cli(daemon, `run -q --rm -v ${volume}:/data web sh -c`, script);

/** Registers this setup's hooks in the calling test file. */
export function useVolumeBackups(): void {
  useVolumePair();
  beforeAll(async () => {
    dir = mkdtempSync(join(tmpdir(), "tc-volume-backups-"));
    ({ daemon: fresh } = await startWebDaemon());
  });
  afterAll(async () => {
    await fresh.remove();
    rmSync(dir, { recursive: true });
  });
}
