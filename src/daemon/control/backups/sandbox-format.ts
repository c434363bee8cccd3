/**
 * A sandbox in a backup: a member that describes it, the files that it shares with other sandboxes
 * as a template has its files, and its own files as a volume has its layers.
 */
import { z } from "zod";
import {
  BUNDLE_FILE_BYTES,
  MAX_LAYERED_FILES,
  ROOTFS_FILE,
  artifactRecordSchema,
  frozenSchema,
  isSafeId,
  transferFileSchema,
  type BundleFile,
} from "../../../domain/index.ts";
import { subjectSchema } from "../ownership/moves/move-rpc.ts";

export const SANDBOX = "sandbox.json";

const bytes = z.int().nonnegative().max(BUNDLE_FILE_BYTES);
const fileSchema = transferFileSchema
  .pick({ name: true, digest: true })
  .extend({ size_bytes: bytes, stored_bytes: bytes });

export const savedSandboxSchema = z.object({
  taken_at: z.iso.datetime(),
  row: subjectSchema.shape.sandbox
    .unwrap()
    .refine(({ info }) => ["RUNNING", "PAUSED", "STOPPED"].includes(info.status)),
  /** The image below its disk. */
  artifact: artifactRecordSchema.refine(({ artifact_id }) => isSafeId(artifact_id)),
  /** Its full memory, its template's memory, and its image unless an earlier template has that. */
  shared_files: z.array(fileSchema).max(MAX_LAYERED_FILES),
  /** A layer never changes, so snapshots and other sandboxes may have the same file. */
  files: z.array(fileSchema.extend({ is_layer: z.boolean().optional() })).max(MAX_LAYERED_FILES),
});
export type SavedSandbox = z.infer<typeof savedSandboxSchema>;

/** Describes the saved guest of a commit, whose files follow as a sandbox's shared files do. */
export const COMMIT = "commit.json";
export const commitSchema = z.object({
  template_id: z.string().max(256),
  files: z.array(fileSchema).max(MAX_LAYERED_FILES),
});

/** The manifest of a snapshot that comes as its layers, which follow as shared files do. */
export const SNAPSHOT = "snapshot.json";

/** Describes a base snapshot, whose files follow as shared files do. */
export const BASE = "base.json";
export const baseSchema = z.object({
  name: z.string().max(256),
  description: z.record(z.string(), z.number()),
  files: z.array(fileSchema).max(MAX_LAYERED_FILES),
});

/** Describes the saved guest of a template, whose files follow as shared files do. */
export const GUEST = "guest.json";
export const guestSchema = z.object({
  template_id: z.string().refine(isSafeId),
  rootfs_digest: z.string().max(256),
  is_isolated: z.boolean(),
  frozen: frozenSchema,
  files: z.array(fileSchema).max(MAX_LAYERED_FILES),
});

/** The driver's names have folders, which the names of scratch files must not have. */
export const toScratchFile = (file: BundleFile): BundleFile =>
  file.name === ROOTFS_FILE ? file : { ...file, name: "sandbox" };
