/** Names, limits and checks of a backup's members. Container and files are those of bundles. */
import type { z } from "zod";
import { AppError, isTooDeep } from "../../../domain/index.ts";

export const HEADER = "backup.json";
/** Any number of members with this name: one record a line, so that `tar -xO | zcat` shows all. */
export const RECORDS = "records.jsonl.gz";
export const deflatedChunksName = (file: number): string => `files/${file}/chunks.deflated`;
/**
 * Stands in place of any member of a volume's or sandbox's own files, and voids that volume or
 * sandbox. So a damaged layer or a node that fails does not cost the rest of the backup.
 */
export const ABANDONED = "volume.abandoned";
export const END = "end.json";
/** SHA-256 of every byte before this member. */
export const BACKUP_SUM = "backup.sha256";

/** Text in one member of records: little enough to handle between two turns of the event loop. */
export const BATCH_CHARACTERS = 128 * 1024;
/** Limit of a member with text, before and after decompression. */
export const TEXT_BYTES = 16 * 1024 ** 2;
/** Limit of one record, which leaves room for the rest of its batch. */
export const LINE_BYTES = TEXT_BYTES - 4 * BATCH_CHARACTERS;
/** Limit of all records, which a restore holds in memory. */
export const RECORDS_BYTES = 1024 ** 3;

export const invalid = (why: string, cause?: unknown): AppError =>
  new AppError("backup_invalid", `the file is damaged or not a backup: ${why}`, { cause });

export function checked<T>(schema: z.ZodType<T>, value: unknown, what: string): T {
  const parsed = schema.safeParse(value);
  if (parsed.success) return parsed.data;
  const where = parsed.error.issues[0]?.path.join(".").slice(0, 200);
  throw invalid(`${what} is invalid at ${JSON.stringify(where)}`);
}

export const toJson = (value: unknown): Buffer =>
  Buffer.from(`${JSON.stringify(value, null, 2)}\n`);

export function parseJson(text: string, what: string): unknown {
  if (isTooDeep(text)) throw invalid(`${what} is nested too deeply`);
  try {
    return JSON.parse(text);
  } catch {
    // The parser's message quotes the text, which may be a secret.
    throw invalid(`${what} is not JSON`);
  }
}

/** Returns the message of `backup_invalid` or `bundle_invalid` without its introduction. */
export const refusalReason = ({ message }: Error): string =>
  message.slice(message.indexOf(": ") + 2);
