/**
 * The objects of a bucket. All but the first kind are encrypted, and lie in a folder named by the
 * key's id. FILE, PROJECT, SUBJECT and VERSION are keyed hashes.
 *
 *   key-ids/KEY_ID                   says which key the prefix is used with
 *   packs/FILE/RANDOM                chunks, or a file's table; never changed
 *   files/FILE                       a file's index, written after its packs
 *   files/FILE.damaged               asks holders to upload the file again
 *   starts/FILE/PROJECT              a project's start list for an image
 *   entries/CLUSTER/SUBJECT.VERSION  says that a cluster uses some files; written after them
 *   uploads/CLUSTER/RANDOM           protects the files of an upload until their entry exists
 *   collection/CLUSTER               says for how long objects have been unused
 */
import { z } from "zod";
import { BUCKET_KINDS, digestSchema } from "../../../domain/index.ts";

export const KEY_IDS = "key-ids/";
export const PACKS = "packs/";
export const FILES = "files/";
export const DAMAGED = ".damaged";
export const STARTS = "starts/";
export const ENTRIES = "entries/";
export const UPLOADS = "uploads/";
export const COLLECTION = "collection/";

/** A later format must fail here, so that this release collects nothing that it cannot read. */
const format = z.literal(1);
const count = z.number().int().nonnegative();

export const fileIndexSchema = z.object({
  format,
  table: z.string(),
  /** Some may have been uploaded for a similar file. */
  packs: z.array(z.object({ name: z.string(), bytes: count })),
});
export type FileIndex = z.infer<typeof fileIndexSchema>;

export const listObjects = ({ table, packs }: FileIndex): string[] => [
  table,
  ...packs.map(({ name }) => name),
];

export const entrySchema = z.object({
  format,
  kind: z.enum(BUCKET_KINDS),
  subject: z.string(),
  version: z.string(),
  digests: z.array(digestSchema),
  /** What a restore needs besides the files. Its schema depends on the kind. */
  details: z.unknown().optional(),
});
export type BucketEntry = z.infer<typeof entrySchema>;
export type EntryKey = Pick<BucketEntry, "kind" | "subject" | "version">;

export const uploadSchema = z.object({ format, digests: z.array(digestSchema) });

export const collectionSchema = z.object({
  format,
  /** Time that collectors have measured so far, by their monotonic clocks. */
  age_ms: z.number().nonnegative(),
  /** By object name: the age at which the object was first found unused. */
  unused: z.record(z.string(), z.number()),
});

/** Returns CLUSTER of an entry's name, or FILE of the name of a pack or a start list. */
export const folderOf = (name: string): string => name.split("/")[1] ?? "";
