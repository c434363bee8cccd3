/**
 * The content of a backup, and the responses of a restore. docs/reference/bundle.md describes the
 * file.
 */
import { z } from "zod";
import type { CallContext } from "../access/call-context.ts";
import { qualifiedName } from "../access/ownership.ts";
import { AppError } from "../base/errors.ts";
import { shortTextSchema } from "../base/schema-fields.ts";
import type { LogicalValues } from "../catalog/carried.ts";
import { withoutTimeLimits } from "../sandbox/lifetime.ts";
import type { SandboxInfo } from "../sandbox/sandbox.ts";

export const BACKUP_FORMAT = "templatecenter-backup";
/** A reader refuses a version that it does not know. */
export const BACKUP_VERSIONS = {
  plain: 1,
  withVolumes: 2,
  sharedChunks: 3,
  withSandboxes: 4,
} as const;

/**
 * Uses a newer version only for content that gains from it.
 * @param content.hasGuests it has sandboxes, snapshots, or the memory of commits
 * @param maxVersion the newest version that the receiver reads
 */
export function chooseBackupVersion(
  content: { files: BackupFiles; hasVolumes: boolean; hasGuests: boolean },
  maxVersion: number,
) {
  const { sharedChunks } = BACKUP_VERSIONS;
  if (content.hasGuests) return BACKUP_VERSIONS.withSandboxes;
  if (content.files !== "none" && maxVersion >= sharedChunks) return sharedChunks;
  return content.hasVolumes ? BACKUP_VERSIONS.withVolumes : BACKUP_VERSIONS.plain;
}

/**
 * Kinds of records in a backup. Members and join tokens are left out, so that a restored cluster
 * cannot pass for the original. Sessions, leaderships and the owners of sandboxes and volumes name
 * the former nodes, and a restore makes new replicas. A restore only reads the bucket's folder,
 * because the original cluster may still write there.
 */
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

/** What a backup has besides the records. */
interface BackupParts {
  readonly files: BackupFiles;
  readonly volumes: boolean;
  readonly sandboxes: boolean;
}

/** Tells the daemon what a backup may lack. */
export const ACCEPT_MISSING_HEADER = "X-Backup-Accept-Missing";

/**
 * Reports whether a backup is to have the sandbox. Its user has declared a sandbox disposable that is
 * deleted when it stops, or that runs until a timeout deletes it.
 */
export function isWorthBackup(info: SandboxInfo): boolean {
  const { status, purpose, delete_when, stop_keeps, on_timeout, durable } = info;
  if (purpose !== undefined || status === "DELETED") return false;
  if (delete_when !== undefined) return delete_when === "stopped" && stop_keeps === true;
  if (status === "PAUSED" || status === "STOPPED" || durable === true) return true;
  // A project's limit is not the user's wish. The timeout of a starting sandbox has not begun.
  const timeout = status === "STARTING" ? info.timeout_s : withoutTimeLimits(info).end_at;
  return on_timeout === "pause" || (timeout ?? info.idle_timeout_s) === undefined;
}

/** Lists the files in a node's data folder that decrypt the records. No backup has them. */
export const listKeyFiles = (
  encrypted: Iterable<{ readonly encrypted: { readonly key_id: string } }>,
): string[] => [
  ...new Set([...encrypted].map((record) => `secret-keys/${record.encrypted.key_id}`)),
];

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
  has_volumes: z.boolean(),
  /** The number of the cluster's volumes, whether or not the backup has them. Absent if unknown. */
  cluster_volumes: count.optional(),
  has_sandboxes: z.boolean(),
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

const troubleSchema = z.object({ template_id: shortTextSchema, reason: z.string() });
export type BackupTrouble = z.infer<typeof troubleSchema>;

const volumeTroubleSchema = z.object({
  name: z.string().describe("[PROJECT/]NAME"),
  node_id: z.string().describe("the volume's node at the time of the backup"),
  reason: z.string(),
});
export type VolumeTrouble = z.infer<typeof volumeTroubleSchema>;

const sandboxTroubleSchema = z.object({
  sandbox_id: z.string(),
  name: z.string().optional().describe("[PROJECT/]NAME"),
  node_id: z.string().describe("the sandbox's node at the time of the backup"),
  reason: z.string(),
});
export type SandboxTrouble = z.infer<typeof sandboxTroubleSchema>;

export const toSandboxTrouble = (
  { sandbox_id, name, project, node_id }: SandboxInfo,
  reason: string,
): SandboxTrouble => ({
  sandbox_id,
  ...(name !== undefined && { name: qualifiedName(project, name) }),
  node_id,
  reason,
});

/** The end of a backup: what was requested, but could not be included. */
export const backupEndSchema = z.object({
  missing: z.array(troubleSchema),
  missing_volumes: z.array(volumeTroubleSchema).default([]),
  missing_sandboxes: z.array(sandboxTroubleSchema).default([]),
  missing_records: z.array(z.string()).default([]),
});
export type BackupGaps = z.infer<typeof backupEndSchema>;

/** @param keyFiles those of `listKeyFiles` that count as a gap */
export const describeGaps = (
  gaps: Partial<BackupGaps>,
  keyFiles: readonly string[] = [],
): string[] => [
  ...(gaps.missing ?? []).map(({ template_id, reason }) => `${template_id}: ${reason}`),
  ...(gaps.missing_volumes ?? []).map(
    ({ name, node_id, reason }) => `volume ${name} of ${node_id}: ${reason}`,
  ),
  ...(gaps.missing_sandboxes ?? []).map(
    ({ sandbox_id, name, node_id, reason }) =>
      `sandbox ${sandbox_id}${name === undefined ? "" : ` (${name})`} of ${node_id}: ${reason}`,
  ),
  ...(gaps.missing_records ?? []).map((reason) => `record: ${reason}`),
  ...keyFiles.map((file) => `${file}: the secrets need this key, which never leaves the nodes`),
];

/** Gaps that a message names. */
const MAX_NAMED = 20;

/** @throws AppError data_would_be_lost */
export function assertNoGaps(gaps: Partial<BackupGaps>, keyFiles: readonly string[] = []): void {
  const all = describeGaps(gaps, keyFiles);
  if (all.length === 0) return;
  const more = all.length > MAX_NAMED ? `; and ${all.length - MAX_NAMED} more` : "";
  const accepted = all.length === keyFiles.length ? "secret-keys" : "all";
  throw new AppError(
    "data_would_be_lost",
    `the backup would lack ${all.slice(0, MAX_NAMED).join("; ")}${more}`,
    { meta: { hint: `to accept that, send the header ${ACCEPT_MISSING_HEADER}: ${accepted}` } },
  );
}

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
  sandboxes: count.optional().describe("absent for a backup without sandboxes"),
  failed_sandboxes: z
    .array(sandboxTroubleSchema)
    .optional()
    .describe("sandboxes that the backup has, and the cluster still lacks"),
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
  /**
   * Streams a backup of the records as they are at one moment. Needs no quorum. A gap that is not
   * accepted, and that shows only later, breaks the stream off.
   * @throws AppError data_would_be_lost
   */
  write(
    wanted: BackupParts & {
      readonly maxVersion: number;
      readonly acceptsMissing: "nothing" | "secret-keys" | "all";
    },
    context: CallContext,
  ): Promise<AsyncIterableIterator<Uint8Array>>;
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
