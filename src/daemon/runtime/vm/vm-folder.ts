/** The record beside a running sandbox, with which another daemon can take it over. */
import { readFile, rename, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import type { ComponentVersions, DriverSandbox } from "../../../domain/index.ts";
import { rootfsFrom } from "./data-paths.ts";
import { FORMER_CPU, VM_FILES, type Shape } from "../qemu/command.ts";
import { bootMark, type ProcessId } from "./process-id.ts";
import { EMPTY_OVERLAY_BYTES } from "../disk/qcow2.ts";

const recordSchema = z.object({
  format: z.literal(1),
  process: z.object({ pid: z.number(), startTicks: z.string() }),
  boot: z.string().exactOptional(),
  sandbox: z.object({
    sandboxId: z.string(),
    templateId: z.string(),
    snapshotId: z.string().exactOptional(),
    pid: z.number(),
    ports: z.record(z.string(), z.object({ host: z.string(), port: z.number() })),
    timings: z.record(z.string(), z.number()),
    volumes: z
      .array(
        z.object({
          name: z.string(),
          path: z.string(),
          mountPath: z.string(),
          readOnly: z.boolean(),
        }),
      )
      .exactOptional(),
  }),
  origin: z
    .object({
      memoryMib: z.number(),
      cpus: z.number(),
      cpu: z.string().default(FORMER_CPU),
      volumeDrives: z.array(z.string()).default([]),
      diskBytes: z.number(),
      rootfsPath: z.string(),
      versions: z.object({
        guest_image_version: z.string(),
        agent_version: z.string(),
        kernel_version: z.string(),
        extra: z.record(z.string(), z.string()),
      }),
    })
    .exactOptional(),
});

/** Origin of the sandbox, which its own snapshots need. */
export interface Origin extends Shape {
  readonly diskBytes: number;
  readonly rootfsPath: string;
  readonly versions: ComponentVersions;
}

export interface VmRecord {
  readonly process: ProcessId;
  /** The `bootMark` of the process's start. */
  readonly boot?: string;
  readonly sandbox: DriverSandbox;
  /** Absent in records of versions that could not snapshot sandboxes. */
  readonly origin?: Origin;
}

export async function writeVmRecord(dir: string, record: VmRecord): Promise<void> {
  const path = join(dir, VM_FILES.record);
  const text = JSON.stringify({ format: 1, ...record, boot: await bootMark() });
  await writeFile(`${path}.new`, text, { mode: 0o640 });
  await rename(`${path}.new`, path);
}

/** Undefined when the record is missing or invalid. A process may be running all the same. */
export async function readVmRecord(dir: string): Promise<VmRecord | undefined> {
  try {
    const text = await readFile(join(dir, VM_FILES.record), "utf8");
    const { origin, ...record } = recordSchema.parse(JSON.parse(text));
    if (origin === undefined) return record;
    return { ...record, origin: { ...origin, rootfsPath: rootfsFrom(dir, origin.rootfsPath) } };
  } catch {
    return undefined;
  }
}

/** False only if it is certain that no guest has written to the disk of the sandbox in `dir`. */
export async function hasWritten(dir: string): Promise<boolean> {
  for (const name of [VM_FILES.disk, VM_FILES.layer]) {
    const bytes = await stat(join(dir, name)).then(
      ({ size }) => size,
      (error: unknown) =>
        (error as NodeJS.ErrnoException).code === "ENOENT" ? 0 : Number.POSITIVE_INFINITY,
    );
    if (bytes > EMPTY_OVERLAY_BYTES) return true;
  }
  return false;
}
