/** Reads a backup from a stream, and returns its content only after every byte was checked. */
import { createHash, type Hash } from "node:crypto";
import { promisify } from "node:util";
import { gunzip } from "node:zlib";
import { z } from "zod";
import {
  AppError,
  BACKUP_KINDS,
  BACKUP_VERSION,
  CONFIG_ID,
  ENTRY_SCHEMAS,
  backupEndSchema,
  backupHeaderSchema,
  emptyBackup,
  isAppError,
  isSafeId,
  isTooDeep,
  parseBundleManifest,
  type BackupHeader,
  type BackupRecords,
  type BackupTrouble,
  type BundleFile,
  type BundleManifest,
  type ChunkManifest,
} from "../../../domain/index.ts";
import { MANIFEST } from "../bundles/format.ts";
import { BundleInput } from "../bundles/input.ts";
import { Members, NOWHERE, readEnd, readFile, type FileSink } from "../bundles/read.ts";
import { BACKUP_SUM, END, HEADER, RECORDS, RECORDS_BYTES, TEXT_BYTES } from "./format.ts";

export interface Backup {
  readonly header: BackupHeader;
  readonly records: BackupRecords;
  /** Templates and snapshots with files. Others may share their root filesystems. */
  readonly manifests: readonly BundleManifest[];
  readonly missing: readonly BackupTrouble[];
}

/**
 * Returns the sink for a file's bytes, which are valid only once the whole backup has been read.
 */
export type OnFile = (
  manifest: BundleManifest,
  file: BundleFile,
  chunks: ChunkManifest,
) => Promise<FileSink>;

const TEXT = { min: 2, max: TEXT_BYTES };

const invalid = (why: string, cause?: unknown): AppError =>
  new AppError("backup_invalid", `the file is damaged or not a backup: ${why}`, { cause });

function checked<T>(schema: z.ZodType<T>, value: unknown, what: string): T {
  const parsed = schema.safeParse(value);
  if (parsed.success) return parsed.data;
  const where = parsed.error.issues[0]?.path.join(".").slice(0, 200);
  throw invalid(`${what} is invalid at ${JSON.stringify(where)}`);
}

function parseJson(text: string, what: string): unknown {
  if (isTooDeep(text)) throw invalid(`${what} is nested too deeply`);
  try {
    return JSON.parse(text);
  } catch {
    // The parser's message quotes the text, which may be a secret.
    throw invalid(`${what} is not JSON`);
  }
}

async function readHeader(members: Members): Promise<BackupHeader> {
  const { name, bytes } = await members.next([HEADER, MANIFEST], TEXT).catch((error: unknown) => {
    throw isAppError(error, "bundle_invalid") ? invalid(`it does not begin with ${HEADER}`) : error;
  });
  if (name === MANIFEST) {
    throw new AppError("backup_invalid", "the file is a bundle: use `templatecenter import`");
  }
  const value = parseJson(bytes.toString(), HEADER);
  const { version } = checked(z.object({ version: z.number() }), value, HEADER);
  if (version <= BACKUP_VERSION) return checked(backupHeaderSchema, value, HEADER);
  throw new AppError(
    "backup_invalid",
    `the backup has format ${version}, and this release reads ${BACKUP_VERSION}: install a newer one`,
  );
}

const lineSchema = z.object({
  kind: z.enum(BACKUP_KINDS),
  id: z.string().regex(/^[!-~]{1,256}$/),
  value: z.record(z.string(), z.unknown()),
});
const ID_FIELDS = { template: "template_id", tag: "name", job: "job_id", artifact: "artifact_id" };

function addRecord(records: BackupRecords, line: string): void {
  const { kind, id, value } = checked(lineSchema, parseJson(line, "a record"), "a record");
  // Ids become names of files, and no backup may decide who is a member.
  const isOwnId =
    kind === "cluster" ? id !== CONFIG_ID : isSafeId(id) && value[ID_FIELDS[kind]] === id;
  if (!isOwnId) throw invalid(`a record of the kind ${kind} cannot have the id ${id}`);
  const byId: Map<string, unknown> = records[kind];
  byId.set(id, checked<unknown>(ENTRY_SCHEMAS[kind], value, `${kind} ${id}`));
}

async function readMembers(input: BundleInput, sum: Hash, onFile: OnFile): Promise<Backup> {
  const members = new Members(input);
  const header = await readHeader(members);
  const records = emptyBackup();
  const next = () => members.next([RECORDS, MANIFEST, END], TEXT);
  let member = await next();
  for (let total = 0; member.name === RECORDS; member = await next()) {
    const text = await promisify(gunzip)(member.bytes, { maxOutputLength: TEXT_BYTES }).catch(
      (cause: unknown) => Promise.reject(invalid("its records cannot be decompressed", cause)),
    );
    total += text.length;
    if (total > RECORDS_BYTES) throw invalid(`its records exceed ${RECORDS_BYTES} bytes`);
    for (const line of text.toString().trimEnd().split("\n")) addRecord(records, line);
  }
  const manifests: BundleManifest[] = [];
  const digests = new Set<string>();
  for (; member.name === MANIFEST; member = await members.next([MANIFEST, END], TEXT)) {
    const manifest = parseBundleManifest(member.bytes);
    for (const [index, file] of manifest.files.entries()) {
      if (index === 0 && digests.has(file.digest)) continue;
      await readFile(members, index, file, { onFile: (...found) => onFile(manifest, ...found) });
    }
    digests.add(manifest.artifact.digest);
    manifests.push(manifest);
  }
  const { missing } = checked(backupEndSchema, parseJson(member.bytes.toString(), END), END);
  await readEnd(input, BACKUP_SUM, sum);
  return { header, records, manifests, missing };
}

/**
 * @throws AppError backup_invalid for any difference from what was written, and errors of the
 * source and of `onFile`
 */
export async function readBackup(
  source: AsyncIterable<Uint8Array>,
  onFile: OnFile = async () => NOWHERE,
): Promise<Backup> {
  const sum = createHash("sha256");
  const input = new BundleInput(source, (bytes) => sum.update(bytes));
  try {
    return await readMembers(input, sum, onFile);
  } catch (error) {
    if (!isAppError(error, "bundle_invalid")) throw error;
    throw invalid(error.message.slice(error.message.indexOf(": ") + 2));
  } finally {
    await input.close().catch(() => undefined);
  }
}
