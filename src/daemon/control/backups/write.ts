/**
 * Writes a backup as a stream: records, usage, and the requested files and volumes. A record or file that a
 * restore would refuse is left out and named in the backup, so that the rest can be restored.
 */
import { promisify } from "node:util";
import { gzip } from "node:zlib";
import {
  BACKUP_VERSIONS,
  CLUSTER,
  CONFIG_ID,
  AppError,
  RECORD_KINDS,
  chooseBackupVersion,
  errorText,
  isAppError,
  isInService,
  isIrreplaceable,
  backupHeaderSchema,
  parseBundleManifest,
  slices,
  type BackupHeader,
  type BackupTrouble,
  type Catalog,
  type RecordKind,
  type RecordValues,
  type TemplateRecord,
  type VolumeTrouble,
} from "../../../domain/index.ts";
import type { Export } from "../bundles/exports.ts";
import { member, withEnd } from "../bundles/write.ts";
import type { HourRow } from "../usage/ledger.ts";
import {
  BACKUP_SUM,
  BATCH_CHARACTERS,
  END,
  HEADER,
  RECORDS,
  RECORDS_BYTES,
  TEXT_BYTES,
  checked,
  refusalReason,
  toJson,
} from "./format.ts";
import { formatLine, isBackupKind } from "./record-lines.ts";
import { USAGE_LINE_ROWS, formatUsageLine } from "./usage-lines.ts";
import { FileWriter } from "./write-files.ts";
import { type VolumeSource, writeVolumes } from "./write-volumes.ts";

/** Records by stored kind and id. */
type CapturedRecords = { readonly [K in RecordKind]: Map<string, RecordValues[K]> };

const MAX_WARNINGS = 100;

export interface BackupContent {
  readonly header: Omit<BackupHeader, "version" | "has_volumes">;
  /** The newest version of the format that the receiver reads. By default, there is no limit. */
  readonly maxVersion?: number;
  readonly records: CapturedRecords;
  /** Reads the usage of all members. @param warnings gets what may be missing */
  readonly readUsage?: (warnings: string[]) => AsyncIterable<readonly HourRow[]>;
  /** Exports a template or snapshot from any node that has its files. */
  readonly open: (templateId: string) => Promise<Export>;
  /** Absent unless they are requested. */
  readonly volumes?: VolumeSource | undefined;
}

/**
 * Takes the records of this moment. It never waits, so no write comes in between, and it copies
 * only references, because the catalog never changes a value. Members and join tokens are left out:
 * a restored cluster must not pass for the original cluster.
 */
export function captureRecords(catalog: Pick<Catalog, "list">): CapturedRecords {
  const records = Object.fromEntries(
    RECORD_KINDS.map((kind) => [kind, new Map()]),
  ) as CapturedRecords;
  for (const kind of RECORD_KINDS.filter((one) => one === "cluster" || isBackupKind(one))) {
    const byId: Map<string, unknown> = records[kind];
    for (const { id, value } of catalog.list(kind, { owner: CLUSTER })) byId.set(id, value);
  }
  records.cluster.delete(CONFIG_ID);
  return records;
}

/** @param warnings gets a line for each record that is left out */
function* batchRecords(records: CapturedRecords, warnings: string[]): Generator<string> {
  let text = "";
  for (const kind of RECORD_KINDS) {
    for (const [id, value] of records[kind]) {
      try {
        text += formatLine({ kind, id, value });
      } catch (error) {
        if (!isAppError(error, "backup_invalid")) throw error;
        warnings.push(`a record is left out: ${refusalReason(error)}`);
      }
      if (text.length < BATCH_CHARACTERS) continue;
      yield text;
      text = "";
    }
  }
  if (text !== "") yield text;
}

async function* batchUsage(content: BackupContent, warnings: string[]): AsyncGenerator<string> {
  for await (const rows of content.readUsage?.(warnings) ?? []) {
    for (const some of slices(rows, USAGE_LINE_ROWS)) yield formatUsageLine(some);
  }
}

/** The header names the records that are left out, so all batches are compressed before it. */
async function* writeRecords(content: BackupContent, version: number): AsyncGenerator<Uint8Array> {
  const { header, records } = content;
  const warnings = [...header.warnings];
  const batches: Buffer[] = [];
  let total = 0;
  for (const text of batchRecords(records, warnings)) {
    total += Buffer.byteLength(text);
    if (total > RECORDS_BYTES) {
      throw new AppError(
        "backup_invalid",
        `a backup holds at most ${RECORDS_BYTES} bytes of records`,
      );
    }
    batches.push(await promisify(gzip)(text));
  }
  const more = warnings.splice(MAX_WARNINGS).length;
  if (more > 0) warnings.push(`${more} more records are left out`);
  for await (const text of batchUsage(content, warnings)) {
    total += Buffer.byteLength(text);
    if (total > RECORDS_BYTES) {
      warnings.push(
        `the latest usage is left out: a backup holds at most ${RECORDS_BYTES} bytes of records and usage`,
      );
      break;
    }
    batches.push(await promisify(gzip)(text));
  }
  const has_volumes = content.volumes !== undefined;
  const whole = { ...header, version, has_volumes, warnings };
  yield* member(HEADER, toJson(checked(backupHeaderSchema, whole, HEADER)));
  for (const batch of batches) yield* member(RECORDS, batch);
}

/** @throws AppError bundle_invalid if a restore would refuse the manifest, as for a huge file */
async function requireRestorable(bundle: Export): Promise<Export> {
  try {
    parseBundleManifest(toJson(bundle.manifest));
    return bundle;
  } catch (error) {
    await bundle.body.return?.();
    throw error;
  }
}

/** Shortens the lists if they exceed the limit of a member. */
function encodeEnd(missing: readonly BackupTrouble[], volumes: readonly VolumeTrouble[]): Buffer {
  const bytes = toJson({ missing, missing_volumes: volumes.length === 0 ? undefined : volumes });
  const halve = <T>(list: readonly T[]) => list.slice(0, Math.ceil(list.length / 2));
  return bytes.length <= TEXT_BYTES ? bytes : encodeEnd(halve(missing), halve(volumes));
}

/** @param missing gets the templates whose files no node exports */
async function* writeTemplates(
  { header, records, open }: BackupContent,
  templates: readonly TemplateRecord[],
  files: FileWriter,
  missing: BackupTrouble[],
): AsyncGenerator<Uint8Array> {
  for (const template of templates) {
    const { template_id } = template;
    const isWanted =
      header.files === "all" ? isInService(template) : isIrreplaceable(template, records);
    const digest = records.artifact.get(template.artifact_id ?? "")?.digest ?? "";
    if (!isWanted || (template.kind === "template" && files.hasImage(digest))) continue;
    const bundle = await open(template_id)
      .then(requireRestorable)
      .catch((error: unknown) => {
        if (!isAppError(error)) throw error;
        // The files of a template that has been deleted since do not count as missing.
        if (error.code === "template_not_found") return;
        missing.push({ template_id, reason: errorText(error).slice(0, 500) });
      });
    if (bundle !== undefined) yield* files.write(bundle);
  }
}

async function* writeMembers(content: BackupContent): AsyncGenerator<Uint8Array> {
  const { header, records, volumes, maxVersion = Infinity } = content;
  const version = chooseBackupVersion(header.files, volumes !== undefined, maxVersion);
  const isShared = version === BACKUP_VERSIONS.sharedChunks;
  yield* writeRecords(content, version);
  const templates = header.files === "none" ? [] : [...records.template.values()];
  const held = templates.filter(({ image_dropped }) => image_dropped !== true);
  const dropped = templates.filter(({ image_dropped }) => image_dropped === true);
  const files = new FileWriter({ isShared });
  const missing: BackupTrouble[] = [];
  yield* writeTemplates(content, isShared ? held : [...held, ...dropped], files, missing);
  const missingVolumes: VolumeTrouble[] = [];
  if (volumes !== undefined) yield* writeVolumes(volumes, missingVolumes);
  // These come last, so that a restore can pass over the images for which it has no room either.
  if (isShared) yield* writeTemplates(content, dropped, files, missing);
  yield* member(END, encodeEnd(missing, missingVolumes));
}

/** @throws errors of a file that has begun; the bytes so far are then no valid backup */
export const writeBackup = (content: BackupContent): AsyncGenerator<Uint8Array> =>
  withEnd(writeMembers(content), BACKUP_SUM);
