/**
 * Reads and writes the sidecar of a sandbox's snapshot: a file in its folder with its record and
 * the driver's description. The snapshot exists only once. Its sidecar lets a node register it
 * again when the catalog was lost or is an older copy, or when the node has left the cluster with
 * the record.
 */
import { join } from "node:path";
import { z } from "zod";
import {
  errorText,
  templateRecordSchema,
  type DriverSnapshot,
  type Folders,
  type Log,
  type TemplateRecord,
} from "../../../domain/index.ts";

/** Begins with a dot, which no file of an exec driver does. */
const NAME = ".record.json";

const versionsSchema = z.object({
  guest_image_version: z.string(),
  agent_version: z.string(),
  kernel_version: z.string(),
  extra: z.record(z.string(), z.string()),
});
const sidecarSchema = z.looseObject({
  format: z.literal(1),
  record: templateRecordSchema,
  snapshot: z.object({
    templateId: z.string(),
    snapshotId: z.string(),
    driver: z.string(),
    versions: versionsSchema,
    bytes: z.number(),
    unsynced: z.string().exactOptional(),
    timings: z.record(z.string(), z.number()),
  }),
});

export interface SnapshotSidecar {
  readonly record: TemplateRecord;
  readonly snapshot: DriverSnapshot;
}

export interface SnapshotSidecars {
  /** Returns undefined if the sidecar is missing or unreadable. */
  read(dir: string): Promise<SnapshotSidecar | undefined>;
  /** Writes the sidecar if it has changed. */
  write(sidecar: SnapshotSidecar): Promise<void>;
  /**
   * Removes the sidecar of a deleted snapshot, so that a folder that is still in use is not
   * registered again.
   */
  remove(dir: string): Promise<void>;
}

export function createSnapshotSidecars(
  folders: Pick<Folders, "read" | "write" | "remove">,
  log: Log,
): SnapshotSidecars {
  /** Current content of the sidecars on the disk, by folder. */
  const texts = new Map<string, string>();
  const sidecarPath = (dir: string) => join(dir, NAME);
  const read: SnapshotSidecars["read"] = async (dir) => {
    try {
      const text = await folders.read(sidecarPath(dir));
      if (text === undefined) return undefined;
      const { record, snapshot } = sidecarSchema.parse(JSON.parse(text));
      texts.set(dir, text);
      return { record, snapshot: { ...snapshot, dir } };
    } catch (error) {
      log.warn("the sidecar of a snapshot cannot be read", { dir, reason: errorText(error) });
      return undefined;
    }
  };
  return {
    read,
    async write({ record, snapshot: { dir, ...snapshot } }) {
      const text = `${JSON.stringify({ format: 1, record, snapshot })}\n`;
      if (!texts.has(dir)) await read(dir);
      if (texts.get(dir) === text) return;
      await folders.write(sidecarPath(dir), text);
      texts.set(dir, text);
    },
    async remove(dir) {
      texts.delete(dir);
      await folders.remove(sidecarPath(dir));
    },
  };
}
