/**
 * The content of a backup, and the responses of a restore. docs/operate/recovery.md describes the
 * file.
 */
import { z } from "zod";
import type { CallContext } from "../access/call-context.ts";
import { shortTextSchema } from "../base/schema-fields.ts";
import type { LogicalValues } from "../catalog/carried.ts";

export const BACKUP_FORMAT = "templatecenter-backup";
/** 0.3.0 reads version 1, and 0.4.0 also version 2. Both ask for a newer release otherwise. */
export const BACKUP_VERSIONS = { plain: 1, withVolumes: 2, sharedChunks: 3 } as const;

/**
 * Uses a newer version only for content that gains from it.
 * @param maxVersion the newest version that the receiver reads
 */
export function chooseBackupVersion(files: BackupFiles, withVolumes: boolean, maxVersion: number) {
  const { sharedChunks } = BACKUP_VERSIONS;
  if (files !== "none" && maxVersion >= sharedChunks) return sharedChunks;
  return withVolumes ? BACKUP_VERSIONS.withVolumes : BACKUP_VERSIONS.plain;
}

/** Kinds of records in a backup. docs/operate/recovery.md says why the others are left out. */
export const BACKUP_KINDS = [
  "token",
  "project",
  "template",
  "tag",
  "job",
  "artifact",
  "outbox",
  "webhook",
  "network",
  "secret",
  "authority",
  "bucket-folder",
] as const;
export type BackupKind = (typeof BACKUP_KINDS)[number];

/** Records by kind and id. */
export type BackupRecords = { readonly [K in BackupKind]: Map<string, LogicalValues[K]> };

export const emptyBackup = (): BackupRecords =>
  Object.fromEntries(BACKUP_KINDS.map((kind) => [kind, new Map()])) as BackupRecords;

export const BACKUP_FILES = ["none", "irreplaceable", "all"] as const;
export type BackupFiles = (typeof BACKUP_FILES)[number];

const count = z.number().int().nonnegative();

export const backupHeaderSchema = z.object({
  format: z.literal(BACKUP_FORMAT),
  version: z.literal(Object.values(BACKUP_VERSIONS)),
  created_at: shortTextSchema,
  node_id: shortTextSchema,
  /** Blank for a node outside of a cluster. */
  cluster_id: shortTextSchema,
  program: shortTextSchema,
  files: z.enum(BACKUP_FILES),
  /** Absent from 0.4.0, whose version tells. */
  has_volumes: z.boolean().optional(),
  /** The number of the cluster's volumes, whether or not the backup has them. Absent from 0.3.0. */
  cluster_volumes: count.optional(),
  /** Keys of the node's configuration that differ from their defaults. */
  settings: z.record(
    z.string().regex(/^\w{1,64}$/),
    z.union([z.string(), z.number(), z.boolean(), z.array(z.string())]),
  ),
  /** The content of the node's `bucket_key_file`. */
  bucket_key: z
    .string()
    .regex(/^[0-9a-f]{64}$/)
    .optional(),
  /** Reasons why the node may have lacked records. */
  warnings: z.array(z.string()),
});
export type BackupHeader = z.infer<typeof backupHeaderSchema>;

export const hasVolumes = ({ version, has_volumes }: BackupHeader): boolean =>
  has_volumes ?? version === BACKUP_VERSIONS.withVolumes;

const troubleSchema = z.object({ template_id: shortTextSchema, reason: z.string() });
export type BackupTrouble = z.infer<typeof troubleSchema>;

const volumeTroubleSchema = z.object({
  name: z.string().describe("[PROJECT/]NAME"),
  node_id: z.string().describe("the volume's node at the time of the backup"),
  reason: z.string(),
});
export type VolumeTrouble = z.infer<typeof volumeTroubleSchema>;

/** The end of a backup: what was requested, but could not be included. */
export const backupEndSchema = z.object({
  missing: z.array(troubleSchema),
  missing_volumes: z.array(volumeTroubleSchema).optional(),
});

export const restoredSchema = z.object({
  templates: count.describe(
    "number of templates that were added; the other counts also mean added objects",
  ),
  snapshots: count,
  tags: count,
  tokens: count,
  volumes: count.optional().describe("absent for a backup without volumes"),
  failed_volumes: z
    .array(volumeTroubleSchema)
    .optional()
    .describe("volumes that the backup has, and the cluster still lacks"),
  warnings: z.array(z.string()),
});
export type Restored = z.infer<typeof restoredSchema>;

export const restoreProgressSchema = z.object({
  ready: count.describe(
    "templates and snapshots from this node's last restore that are ready for use",
  ),
  waiting: count,
  failed: z.array(troubleSchema),
});
export type RestoreProgress = z.infer<typeof restoreProgressSchema>;

export interface Backups {
  /** Streams a backup of the records as they are at one moment. Needs no quorum. */
  write(
    wanted: { readonly files: BackupFiles; readonly volumes: boolean; readonly maxVersion: number },
    context: CallContext,
  ): AsyncIterableIterator<Uint8Array>;
  /**
   * Checks the whole backup, then adds what this cluster lacks. Replicas are made afterwards.
   * @throws AppError backup_invalid, node_has_templates, disk_space_low, too_many_requests,
   *   no_quorum
   */
  restore(
    source: AsyncIterable<Uint8Array>,
    options: { readonly merge: boolean },
  ): Promise<Restored>;
  progress(): Promise<RestoreProgress>;
}
