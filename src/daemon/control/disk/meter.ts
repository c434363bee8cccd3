/**
 * Measures how full this node's disk is, and whether it accepts a file. The result is cached. Free
 * bytes alone are not enough: inodes, quotas and read-only filesystems can refuse a file as well.
 */
import { rm, statfs, writeFile } from "node:fs/promises";
import { join } from "node:path";
import {
  errorText,
  refusingStorage,
  storageFrom,
  unknownStorage,
  usagePercent,
  type ChunkStoreStatus,
  type Clock,
  type ImagePacks,
  type NodeStorage,
  type StorageThresholds,
} from "../../../domain/index.ts";
import type { ConsumerReport } from "./consumers.ts";

export interface DiskMeter {
  /**
   * Measures now. The mode is `unknown` if the disk can't be examined.
   * @param measureConsumers without it, the result has the consumers that were measured last
   */
  measure(measureConsumers?: () => Promise<ConsumerReport>): Promise<NodeStorage>;
  /** Result of the last measurement. */
  latest(): NodeStorage | undefined;
  readonly thresholds: StorageThresholds;
}

export interface MeterDeps {
  /** Any folder on that filesystem that is emptied at the start. */
  readonly dir: string;
  readonly clock: Pick<Clock, "now">;
  readonly thresholds: StorageThresholds;
  /** Numbers of root filesystems and VM snapshots on this node. */
  readonly counts: () => {
    readonly volumes: number;
    readonly snapshots: number;
  };
  readonly chunkStore?: () => ChunkStoreStatus | undefined;
  readonly imagePacks?: () => ImagePacks | undefined;
  /** Size of the removed packs whose files stay until the running conversions have ended. */
  readonly retiredBytes?: () => number;
}

/** One filesystem block, because some filesystems store smaller files inside the inode. */
const TRIAL = Buffer.alloc(4_096, 1);

/** Writes and removes a file. Returns the system's error if it refuses. */
async function tryWrite(path: string): Promise<{ code: string; text: string } | undefined> {
  try {
    await writeFile(path, TRIAL, { mode: 0o600 });
    return undefined;
  } catch (error) {
    const { code = "EIO", message } = error as NodeJS.ErrnoException;
    // Leaves out the system call and the path, because the text is part of the node's fact, which
    // is sent at each change.
    return { code, text: `no file can be written: ${message.split(",")[0] ?? code}` };
  } finally {
    await rm(path, { force: true }).catch(() => undefined);
  }
}

export function createDiskMeter(deps: MeterDeps): DiskMeter {
  const { dir, clock, thresholds, counts, chunkStore, imagePacks } = deps;
  let last: NodeStorage | undefined;
  let consumers: ConsumerReport | undefined;
  let trials = 0;
  return {
    thresholds,
    latest: () => last,
    async measure(measureConsumers) {
      const now = Math.floor(clock.now() / 1_000);
      try {
        const retiredBytes = deps.retiredBytes?.() ?? 0;
        const { bsize, blocks, bfree, bavail, files, ffree } = await statfs(dir);
        const used_bytes = (blocks - bfree) * bsize;
        const { volumes, snapshots } = counts();
        const metrics = {
          // Counts like `df`: space reserved for root is neither used nor available.
          total_bytes: used_bytes + bavail * bsize,
          used_bytes,
          volume_count: volumes,
          snapshot_count: snapshots,
          ...(files === 0 ? {} : { inode_usage_pct: usagePercent(files - ffree, files) }),
        };
        if (measureConsumers !== undefined) consumers = await measureConsumers();
        const chunk_store = chunkStore?.();
        const image_packs = imagePacks?.();
        const storage = storageFrom(metrics, now, thresholds);
        if (storage.mode === "reject") {
          // Otherwise one long pull would block snapshots, however many images the node drops.
          const lasting = Math.max(0, used_bytes - retiredBytes);
          const { mode } = storageFrom({ ...metrics, used_bytes: lasting }, now, thresholds);
          if (mode !== "reject") storage.mode = "warn";
        }
        const measured = {
          ...storage,
          ...consumers,
          ...(chunk_store && { chunk_store }),
          ...(image_packs && { image_packs }),
        };
        const writeError = await tryWrite(join(dir, `.trial-${trials++}`));
        last =
          writeError === undefined
            ? measured
            : refusingStorage(measured, writeError.code, writeError.text);
      } catch (error) {
        last = unknownStorage(errorText(error), now, last);
      }
      return last;
    },
  };
}
