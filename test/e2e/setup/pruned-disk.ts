/** Judges pruning by the free space of small disks. */
import { randomBytes } from "node:crypto";
import { statfsSync } from "node:fs";
import { expect } from "vitest";
import { waitFor, type TestDaemon } from "../../support/daemon.ts";
import { makeTar } from "../../support/oci-image.ts";
import type { SmallDisk } from "../../support/small-disk.ts";

export const MIB = 1024 ** 2;
export const FLAGS = ["--artifact-grace", "1h", "--p2p-listen", "/ip4/127.0.0.1/tcp/0"];

export const makeLayer = (path: string, mib: number) =>
  makeTar([{ path, type: "file", content: randomBytes(mib * MIB) }]);

export const readFreeMib = (...disks: SmallDisk[]): number =>
  disks.map(({ path }) => statfsSync(path)).reduce((sum, fs) => sum + fs.bavail * fs.bsize, 0) /
  MIB;

/** @param prune returns the bytes that it reports; they must be free when it returns */
export async function expectFreed(disks: SmallDisk[], mib: number, prune: () => Promise<number>) {
  for (const disk of disks) disk.sync();
  const before = readFreeMib(...disks);
  const reported = (await prune()) / MIB;
  const freed = readFreeMib(...disks) - before;
  expect(reported).toBeGreaterThanOrEqual(mib);
  expect(Math.abs(freed - reported), `${freed} of ${reported} MiB`).toBeLessThan(1 + mib / 10);
}

/** Audit rows use up the last block of the catalog's log. */
export const fillUntilReadOnly = (daemon: TestDaemon, disk: SmallDisk, headers = {}) =>
  waitFor("a read-only catalog", async () => {
    await disk.fill();
    await (
      await daemon.fetch(daemon.url, "/v1/jobs/missing/cancel", { method: "POST", headers })
    ).text();
    const metrics = await (await daemon.fetch(daemon.url, "/metrics", { headers })).text();
    return /^templatecenter_catalog_degraded 1$/m.test(metrics);
  });
