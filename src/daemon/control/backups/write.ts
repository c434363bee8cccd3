/**
 * Writes a backup as a stream: records, usage, and the requested files, sandboxes and volumes. A record
 * or file that a restore would refuse is left out and named in the backup, so that the rest can be restored.
 */
import { promisify } from "node:util";
import { gzip } from "node:zlib";
import {
  BACKUP_VERSIONS,
  CLUSTER,
  CONFIG_ID,
  AppError,
  RECORD_KINDS,
  assertNoGaps,
  chooseBackupVersion,
  errorText,
  isAppError,
  originSnapshotId,
  backupHeaderSchema,
  parseBundleManifest,
  slices,
  type ArtifactRecord,
  type BackupGaps,
  type BackupHeader,
  type BackupTrouble,
  type Catalog,
  type RecordKind,
  type RecordValues,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { Export, Opened } from "../bundles/exports.ts";
import { member, withEnd } from "../bundles/write.ts";
import type { HourRow } from "../usage/ledger.ts";
import { hasMemory, writeMemory } from "./commit-memory.ts";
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
import { writeSharedGuests, type SharedGuestSource } from "./shared-guests.ts";
import { USAGE_LINE_ROWS, formatUsageLine } from "./usage-lines.ts";
import { FileWriter } from "./write-files.ts";
import { type SandboxSource, writeSandboxes } from "./write-sandboxes.ts";
import { type VolumeSource, writeVolumes } from "./write-volumes.ts";

/** Records by stored kind and id. */
type CapturedRecords = { readonly [K in RecordKind]: Map<string, RecordValues[K]> };

export interface BackupContent {
  readonly header: Omit<BackupHeader, "version" | "has_volumes" | "has_sandboxes">;
  /** The newest version of the format that the receiver reads. By default, there is no limit. */
  readonly maxVersion?: number;
  readonly records: CapturedRecords;
  /** Reads the usage of all members. @param warnings gets what may be missing */
  readonly readUsage?: (warnings: string[]) => AsyncIterable<readonly HourRow[]>;
  /** Reports whether the backup is to have the files. It has those of its sandboxes' templates anyway. */
  readonly isWanted: (template: TemplateRecord) => Promise<boolean>;
  /** Exports a template or snapshot from any node that has its files. */
  readonly open: (templateId: string, options: { isLayered: boolean }) => Promise<Export>;
  /** Members of 0.5.0 can restore snapshots only as whole files. */
  readonly hasOldMembers?: boolean;
  /** Absent if this node has no base snapshots. */
  readonly sharedGuests?: SharedGuestSource | undefined;
  /** Opens a file of a commit's memory. Absent unless the backup is to have those. */
  readonly openArtifact?: ((artifact: ArtifactRecord) => Promise<Opened>) | undefined;
  /** Absent unless they are requested. */
  readonly volumes?: VolumeSource | undefined;
  readonly sandboxes?: SandboxSource | undefined;
  /** Breaks off instead of ending a backup that lacks something. */
  readonly mustBeComplete?: boolean;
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
  for (const kind of RECORD_KINDS.filter((kind) => kind === "cluster" || isBackupKind(kind))) {
    const byId: Map<string, unknown> = records[kind];
    for (const { id, value } of catalog.list(kind, { owner: CLUSTER })) byId.set(id, value);
  }
  records.cluster.delete(CONFIG_ID);
  return records;
}

/** @param missing gets the reason for each record that is left out */
function* batchRecords(records: CapturedRecords, missing: string[]): Generator<string> {
  let text = "";
  for (const kind of RECORD_KINDS) {
    for (const [id, value] of records[kind]) {
      try {
        text += formatLine({ kind, id, value });
      } catch (error) {
        if (!isAppError(error, "backup_invalid")) throw error;
        missing.push(refusalReason(error));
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

/** The header says what usage is left out, so all batches are compressed before it. */
async function* writeRecords(
  content: BackupContent,
  version: number,
  missing: string[],
): AsyncGenerator<Uint8Array> {
  const { header, records } = content;
  const warnings = [...header.warnings];
  const batches: Buffer[] = [];
  let total = 0;
  for (const text of batchRecords(records, missing)) {
    total += Buffer.byteLength(text);
    if (total > RECORDS_BYTES) {
      throw new AppError(
        "backup_invalid",
        `a backup holds at most ${RECORDS_BYTES} bytes of records`,
      );
    }
    batches.push(await promisify(gzip)(text));
  }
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
  const has_sandboxes = content.sandboxes !== undefined;
  const whole = { ...header, version, has_volumes, has_sandboxes, warnings };
  yield* member(HEADER, toJson(checked(backupHeaderSchema, whole, HEADER)));
  for (const batch of batches) yield* member(RECORDS, batch);
}

/** @throws AppError bundle_invalid if a restore would refuse the manifest, as for a huge file */
async function requireRestorable(bundle: Export, isLayered: boolean): Promise<Export> {
  try {
    parseBundleManifest(toJson(bundle.manifest), { isLayered });
    return bundle;
  } catch (error) {
    await bundle.body.return?.();
    throw error;
  }
}

/** Shortens the lists if they exceed the limit of a member. */
function encodeEnd(gaps: BackupGaps): Buffer {
  const lists = Object.entries<readonly unknown[]>(gaps).filter(
    ([key, list]) => key === "missing" || list.length > 0,
  );
  for (let kept = Math.max(...lists.map(([, list]) => list.length)); ; kept = Math.ceil(kept / 2)) {
    const bytes = toJson(
      Object.fromEntries(lists.map(([key, list]) => [key, list.slice(0, kept)])),
    );
    if (bytes.length <= TEXT_BYTES) return bytes;
  }
}

/** @param missing gets the templates whose files no node exports */
async function* writeTemplates(
  { records, isWanted, open, sandboxes }: BackupContent,
  templates: readonly TemplateRecord[],
  { files, version }: { readonly files: FileWriter; readonly version: number },
  missing: BackupTrouble[],
): AsyncGenerator<Uint8Array> {
  // A sandbox's disk needs exactly these bytes, which another conversion may not reproduce.
  const origins = new Set(sandboxes?.items.map(originSnapshotId));
  for (const template of templates) {
    const { template_id, kind } = template;
    const digest = records.artifact.get(template.artifact_id ?? "")?.digest ?? "";
    if (kind === "template" && files.hasFile(digest)) continue;
    const isRequired = await isWanted(template);
    if (!isRequired && !origins.has(template_id)) continue;
    const isLayered = kind === "snapshot" && version >= BACKUP_VERSIONS.withSandboxes;
    const bundle = await open(template_id, { isLayered })
      .then((opened) => requireRestorable(opened, isLayered))
      .catch((error: unknown) => {
        if (!isAppError(error)) throw error;
        // The files of a template that has been deleted since do not count as missing. A sandbox's
        // export has the image if its template's export has failed.
        if (!isRequired || error.code === "template_not_found") return;
        missing.push({ template_id, reason: errorText(error).slice(0, 500) });
      });
    if (bundle !== undefined) yield* isLayered ? files.writeLayered(bundle) : files.write(bundle);
  }
}

async function* writeMembers(content: BackupContent): AsyncGenerator<Uint8Array> {
  const { header, records, volumes, sandboxes, maxVersion = Infinity } = content;
  const hasSandboxes = sandboxes !== undefined && sandboxes.items.length > 0;
  const { openArtifact } = content;
  const guests: TemplateRecord[] = [];
  for (const template of openArtifact === undefined ? [] : records.template.values()) {
    const isGuest =
      hasMemory(template) || (template.kind === "snapshot" && content.hasOldMembers !== true);
    if (isGuest && (await content.isWanted(template))) guests.push(template);
  }
  const hasGuests = hasSandboxes || guests.length > 0;
  const has = { files: header.files, hasVolumes: volumes !== undefined, hasGuests };
  const version = chooseBackupVersion(has, maxVersion);
  const isShared = version >= BACKUP_VERSIONS.sharedChunks;
  const gaps: BackupGaps = {
    missing: [],
    missing_volumes: [],
    missing_sandboxes: [],
    missing_records: [],
  };
  yield* writeRecords(content, version, gaps.missing_records);
  const templates = header.files === "none" && !hasSandboxes ? [] : [...records.template.values()];
  const held = templates.filter(({ image_dropped }) => image_dropped !== true);
  const dropped = templates.filter(({ image_dropped }) => image_dropped === true);
  const files = new FileWriter({ isShared });
  yield* writeTemplates(
    content,
    isShared ? held : [...held, ...dropped],
    { files, version },
    gaps.missing,
  );
  if (openArtifact !== undefined) {
    const target = { records, openArtifact, files, missing: gaps.missing };
    for (const template of guests.filter(hasMemory)) yield* writeMemory(template, target);
  }
  const written = new Map<string, string>();
  if (hasSandboxes) {
    const missing = gaps.missing_sandboxes;
    yield* writeSandboxes(sandboxes, { records, files, volumes: volumes && written, missing });
  }
  if (hasGuests && content.sharedGuests !== undefined) {
    const descendants = { records, saved: guests, sandboxes: sandboxes?.items ?? [] };
    yield* writeSharedGuests(content.sharedGuests, files, descendants);
  }
  if (volumes !== undefined) yield* writeVolumes(volumes, written, gaps.missing_volumes);
  // These come last, so that a restore can pass over the images for which it has no room either.
  if (isShared) yield* writeTemplates(content, dropped, { files, version }, gaps.missing);
  if (content.mustBeComplete === true) assertNoGaps(gaps);
  yield* member(END, encodeEnd(gaps));
}

/** @throws errors of a file that has begun; the bytes so far are then no valid backup */
export const writeBackup = (content: BackupContent): AsyncGenerator<Uint8Array> =>
  withEnd(writeMembers(content), BACKUP_SUM);
