/** Reads a backup from a stream, and returns its content only after every byte was checked. */
import { createHash, type Hash } from "node:crypto";
import { promisify } from "node:util";
import { gunzip } from "node:zlib";
import { z } from "zod";
import {
  AppError,
  BACKUP_VERSIONS,
  backupEndSchema,
  backupHeaderSchema,
  emptyBackup,
  isAppError,
  listDataChunks,
  parseBundleManifest,
  type BackupGaps,
  type BackupHeader,
  type BackupRecords,
  type BundleFile,
  type BundleManifest,
  type ChunkManifest,
  type TemplateRecord,
} from "../../../domain/index.ts";
import { upgradeBackupHeader } from "../../../migrations/backups/header.ts";
import { MANIFEST } from "../bundles/format.ts";
import { BundleInput } from "../bundles/input.ts";
import {
  Members,
  NOWHERE,
  chunksBytes,
  inflateChunkManifest,
  readChunks,
  readEnd,
  readRuns,
  type FileSink,
} from "../bundles/read.ts";
import type { HourRow } from "../usage/ledger.ts";
import { ChunkOrigins } from "./chunk-origins.ts";
import {
  BACKUP_SUM,
  END,
  HEADER,
  RECORDS,
  RECORDS_BYTES,
  TEXT_BYTES,
  checked,
  deflatedChunksName,
  invalid,
  parseJson,
  refusalReason,
} from "./format.ts";
import { type OnOwnFile, readOwnFiles } from "./read-own-files.ts";
import { parseLine } from "./record-lines.ts";
import {
  BASE,
  COMMIT,
  GUEST,
  SANDBOX,
  SNAPSHOT,
  baseSchema,
  commitSchema,
  guestSchema,
  type SavedSandbox,
  savedSandboxSchema,
  toScratchFile,
} from "./sandbox-format.ts";
import { isUsageLine, parseUsageLine } from "./usage-lines.ts";
import {
  type SavedVolume,
  VOLUME,
  VOLUME_TEXT_BYTES,
  listLayerFiles,
  savedVolumeSchema,
} from "./volume-format.ts";

export interface Backup {
  readonly header: BackupHeader;
  readonly records: BackupRecords;
  /** The members with usage stay compressed, because a year may have millions of rows. */
  readonly usage: { readonly rows: number; readonly members: readonly Buffer[] };
  /** Templates and snapshots with files. Others may share their root filesystems. */
  readonly manifests: readonly BundleManifest[];
  /** Ids of those snapshots whose files came by their digests. */
  readonly layered: ReadonlySet<string>;
  readonly bases: readonly z.infer<typeof baseSchema>[];
  readonly guests: readonly z.infer<typeof guestSchema>[];
  /** Where the chunks are that a file came without. Files count as `OnFile` was called. */
  readonly origins: ChunkOrigins;
  readonly volumes: readonly SavedVolume[];
  readonly sandboxes: readonly SavedSandbox[];
  /** Ids of the committed templates whose memory the backup has. */
  readonly commits: ReadonlySet<string>;
  readonly gaps: BackupGaps;
}

/**
 * Returns the sink for a file's bytes, which are valid only once the whole backup has been read.
 * @param owner the file's template or snapshot; a file that sandboxes share has its digest as the id
 * @param indexes the chunks that the sink gets; the others have occurred before
 */
export type OnFile = (
  owner: { readonly id: string; readonly record: TemplateRecord | undefined },
  file: BundleFile,
  chunks: ChunkManifest,
  indexes: readonly number[],
) => Promise<FileSink>;

interface OnOwnFiles {
  readonly volume: (saved: SavedVolume) => Promise<OnOwnFile>;
  readonly sandbox: (saved: SavedSandbox) => Promise<OnOwnFile>;
}

const passOver = async () => async () => NOWHERE;

const TEXT = { min: 2, max: TEXT_BYTES };

async function readHeader(members: Members): Promise<BackupHeader> {
  const { name, bytes } = await members.next([HEADER, MANIFEST], TEXT).catch((error: unknown) => {
    throw isAppError(error, "bundle_invalid") ? invalid(`it does not begin with ${HEADER}`) : error;
  });
  if (name === MANIFEST) {
    throw new AppError("backup_invalid", "the file is a bundle: use `templatecenter import`");
  }
  const value = parseJson(bytes.toString(), HEADER);
  const stored = checked(z.looseObject({ version: z.number() }), value, HEADER);
  const { version } = stored;
  if (version <= BACKUP_VERSIONS.withSandboxes)
    return checked(backupHeaderSchema, upgradeBackupHeader(stored), HEADER);
  throw new AppError(
    "backup_invalid",
    `the backup has format ${version}, and this release reads ${BACKUP_VERSIONS.withSandboxes}: install a newer one`,
  );
}

function addRecord(records: BackupRecords, line: string): void {
  const record = parseLine(line);
  if (record === undefined) return;
  const byId: Map<string, unknown> = records[record.kind];
  byId.set(record.id, record.value);
}

const decompress = (bytes: Buffer): Promise<Buffer> =>
  promisify(gunzip)(bytes, { maxOutputLength: TEXT_BYTES }).catch((cause: unknown) =>
    Promise.reject(invalid("its records cannot be decompressed", cause)),
  );

const splitLines = (text: Buffer): string[] => text.toString().trimEnd().split("\n");

export async function* readUsage({ usage }: Backup): AsyncGenerator<HourRow[]> {
  for (const bytes of usage.members) {
    yield* splitLines(await decompress(bytes))
      .filter(isUsageLine)
      .map(parseUsageLine);
  }
}

async function readDeflatedChunks(members: Members, index: number, file: BundleFile) {
  // Hashes without holes between them grow when they are deflated.
  const limits = { min: 1, max: 2 * chunksBytes(file.size_bytes) };
  const { bytes } = await members.next([deflatedChunksName(index)], limits);
  return inflateChunkManifest(bytes, file);
}

async function readMembers(
  input: BundleInput,
  sum: Hash,
  onFile: OnFile,
  onOwn: OnOwnFiles,
): Promise<Backup> {
  const members = new Members(input);
  const header = await readHeader(members);
  const records = emptyBackup();
  const usage = { rows: 0, members: [] as Buffer[] };
  const last = [
    ...(header.version >= BACKUP_VERSIONS.withSandboxes
      ? [SNAPSHOT, COMMIT, SANDBOX, GUEST, BASE]
      : []),
    ...(header.has_volumes ? [VOLUME] : []),
    END,
  ];
  const next = () => members.next([RECORDS, MANIFEST, ...last], TEXT);
  let member = await next();
  let total = 0;
  for (; member.name === RECORDS; member = await next()) {
    const text = await decompress(member.bytes);
    total += text.length;
    if (total > RECORDS_BYTES) throw invalid(`its records exceed ${RECORDS_BYTES} bytes`);
    const rowsBefore = usage.rows;
    for (const line of splitLines(text)) {
      if (isUsageLine(line)) usage.rows += parseUsageLine(line).length;
      else addRecord(records, line);
    }
    // A copy, because the bytes may be a part of a larger buffer.
    if (usage.rows > rowsBefore) usage.members.push(Buffer.from(member.bytes));
  }
  const manifests: BundleManifest[] = [];
  const digests = new Set<string>();
  const origins = new ChunkOrigins();
  const isShared = header.version >= BACKUP_VERSIONS.sharedChunks;
  const readShared = async (owner: Parameters<OnFile>[0], index: number, file: BundleFile) => {
    const chunks = await (isShared ? readDeflatedChunks : readChunks)(members, index, file);
    const indexes = isShared ? origins.add(chunks) : listDataChunks(chunks);
    const sink = await onFile(owner, file, chunks, indexes);
    for await (const { position, bytes } of readRuns(members, index, file, chunks, indexes)) {
      await sink.write(position, bytes);
    }
  };
  const readTemplate = async (manifest: BundleManifest) => {
    const { template_id: id } = manifest.template;
    for (const [index, file] of manifest.files.entries()) {
      if (index === 0 && digests.has(file.digest)) continue;
      await readShared({ id, record: records.template.get(id) }, index, file);
    }
    digests.add(manifest.artifact.digest);
    manifests.push(manifest);
  };
  const readByDigest = async (files: readonly BundleFile[]) => {
    for (const [index, file] of files.entries()) {
      if (digests.has(file.digest)) continue;
      await readShared({ id: file.digest, record: undefined }, index, toScratchFile(file));
      digests.add(file.digest);
    }
  };
  const layered = new Set<string>();
  const readSnapshot = async (text: Buffer) => {
    const manifest = parseBundleManifest(text, { isLayered: true });
    await readByDigest(manifest.files);
    manifests.push(manifest);
    layered.add(manifest.template.template_id);
  };
  const readGuest = async <Saved extends { readonly files: readonly BundleFile[] }>(
    name: string,
    schema: z.ZodType<Saved>,
    text: Buffer,
  ) => {
    const saved = checked(schema, parseJson(text.toString(), name), name);
    await readByDigest(saved.files);
    return saved;
  };
  const bases: z.infer<typeof baseSchema>[] = [];
  const guests: z.infer<typeof guestSchema>[] = [];
  const commits = new Set<string>();
  const sandboxes: SavedSandbox[] = [];
  const readSandbox = async (text: Buffer) => {
    const saved = checked(savedSandboxSchema, parseJson(text.toString(), SANDBOX), SANDBOX);
    await readByDigest(saved.shared_files);
    if (!digests.has(saved.artifact.digest)) throw invalid("a sandbox comes without its image");
    if (await readOwnFiles(input, saved.files, await onOwn.sandbox(saved))) sandboxes.push(saved);
  };
  const volumes: SavedVolume[] = [];
  const readVolume = async (text: Buffer) => {
    if (text.length > VOLUME_TEXT_BYTES) throw invalid(`${VOLUME} has ${text.length} bytes`);
    const saved = checked(savedVolumeSchema, parseJson(text.toString(), VOLUME), VOLUME);
    const onLayer = await onOwn.volume(saved);
    if (await readOwnFiles(input, listLayerFiles(saved), onLayer)) volumes.push(saved);
  };
  const readers = new Map<string, (text: Buffer) => Promise<unknown>>([
    [SNAPSHOT, readSnapshot],
    [
      COMMIT,
      async (text) => commits.add((await readGuest(COMMIT, commitSchema, text)).template_id),
    ],
    [SANDBOX, readSandbox],
    [GUEST, async (text) => guests.push(await readGuest(GUEST, guestSchema, text))],
    [BASE, async (text) => bases.push(await readGuest(BASE, baseSchema, text))],
    [VOLUME, readVolume],
  ]);
  for (; member.name !== END; member = await members.next([MANIFEST, ...last], TEXT)) {
    if (member.name === MANIFEST) {
      await readTemplate(parseBundleManifest(member.bytes));
      continue;
    }
    total += member.bytes.length;
    if (total > RECORDS_BYTES) throw invalid(`its records exceed ${RECORDS_BYTES} bytes`);
    await readers.get(member.name)?.(member.bytes);
  }
  const gaps = checked(backupEndSchema, parseJson(member.bytes.toString(), END), END);
  await readEnd(input, BACKUP_SUM, sum);
  return {
    header,
    records,
    usage,
    manifests,
    layered,
    bases,
    guests,
    origins,
    volumes,
    sandboxes,
    commits,
    gaps,
  };
}

/**
 * @throws AppError backup_invalid for any difference from what was written, and errors of the
 * source and of `onFile`
 */
export async function readBackup(
  source: AsyncIterable<Uint8Array>,
  onFile: OnFile = async () => NOWHERE,
  onOwn: OnOwnFiles = { volume: passOver, sandbox: passOver },
): Promise<Backup> {
  const sum = createHash("sha256");
  const input = new BundleInput(source, (bytes) => sum.update(bytes));
  try {
    return await readMembers(input, sum, onFile, onOwn);
  } catch (error) {
    if (!isAppError(error, "bundle_invalid")) throw error;
    throw invalid(refusalReason(error));
  } finally {
    await input.close().catch(() => undefined);
  }
}
