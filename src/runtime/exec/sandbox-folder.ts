/**
 * The sandboxes of an exec driver on disk. Each has a folder with the daemon's record and a
 * subfolder for the instance.
 */
import { join } from "node:path";
import { z } from "zod";
import type { DriverSandbox } from "../../domain/index.ts";
import { replaceFile } from "../../system/durable.ts";
import { readRecord, rootfsFrom } from "../vm/folders/data-paths.ts";
import { versionsSchema } from "../vm/folders/snapshot-folders.ts";
import type { Instance, InstanceResponse } from "./contract.ts";

export const SANDBOX_RECORD = "sandbox.json";
const INSTANCE = "instance";

const backingSchema = z.object({
  template_id: z.string(),
  snapshot_id: z.string().exactOptional(),
  rootfs_path: z.string(),
  versions: versionsSchema,
});
export type BackingSnapshot = z.output<typeof backingSchema>;

const recordSchema = z.object({
  format: z.literal(1),
  sandbox_id: z.string(),
  /** Name of the executable that started the sandbox. Without it, any may take it over. */
  runtime: z.string().exactOptional(),
  /** Number of the current start: 1 at first, plus one for each rollback. */
  generation: z.number(),
  /** The snapshot behind each start. Has two entries while a rollback is in progress. */
  origins: z.record(z.string(), backingSchema),
  /**
   * True while a call is in progress. If the daemon crashes, the call may have been interrupted.
   */
  busy: z.boolean(),
  /** Absent until the sandbox has been started. */
  ports: z.record(z.string(), z.object({ host: z.string(), port: z.number() })).exactOptional(),
  pid: z.number().exactOptional(),
  timings: z.record(z.string(), z.number()),
});
export type SandboxRecord = z.output<typeof recordSchema>;

/** Undefined when the record is missing or invalid. */
export async function readSandbox(dir: string): Promise<SandboxRecord | undefined> {
  try {
    const record = await readRecord(join(dir, SANDBOX_RECORD), recordSchema);
    const origins = Object.entries(record.origins).map(([start, origin]) => [
      start,
      { ...origin, rootfs_path: rootfsFrom(dir, origin.rootfs_path) },
    ]);
    return { ...record, origins: Object.fromEntries(origins) as SandboxRecord["origins"] };
  } catch {
    return undefined;
  }
}

/** Writes the record atomically. */
export async function writeSandbox(dir: string, record: SandboxRecord): Promise<void> {
  const text = `${JSON.stringify(record)}\n`;
  await replaceFile(join(dir, SANDBOX_RECORD), text, { mode: 0o600, flush: "file-and-folder" });
}

/** The instance that belongs to the folder of a sandbox, or of a template's boot. */
export const toInstance = (id: string, dir: string): Instance => ({ id, dir: join(dir, INSTANCE) });

/** Updates the record with the executable's response about the instance. */
export function runningAs(record: SandboxRecord, response: InstanceResponse): SandboxRecord {
  const { pid: _before, ...rest } = record;
  const { generation, ports, pid } = response;
  const origin = record.origins[generation];
  const origins = origin === undefined ? record.origins : { [generation]: origin };
  return {
    ...rest,
    generation,
    origins,
    busy: false,
    ports,
    ...(pid === undefined ? {} : { pid }),
  };
}

/** Undefined until the sandbox has been started. */
export function toSandbox(record: SandboxRecord): DriverSandbox | undefined {
  const { sandbox_id: sandboxId, generation, origins, ports, pid, timings } = record;
  const origin = origins[generation];
  if (ports === undefined || origin === undefined) return undefined;
  const { template_id: templateId, snapshot_id: snapshotId } = origin;
  return {
    sandboxId,
    templateId,
    ...(snapshotId === undefined ? {} : { snapshotId }),
    ...(pid === undefined ? {} : { pid }),
    ports,
    timings,
  };
}
