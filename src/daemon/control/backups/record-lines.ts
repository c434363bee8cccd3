/** A record as a line of a backup. The writer and the reader apply the same rules. */
import { z } from "zod";
import {
  BACKUP_KINDS,
  CARRIED_KINDS,
  ENTRY_SCHEMAS,
  RECORD_KINDS,
  findCarriedId,
  isSafeId,
  isTooDeep,
  parseCarrier,
  type BackupKind,
  type ClusterConfig,
  type LogicalKind,
  type RecordKind,
  type RecordValues,
} from "../../../domain/index.ts";
import { toPreviousRecord, upgradeRecord } from "../../../migrations/records/record-forms.ts";
import { LINE_BYTES, checked, invalid, parseJson } from "./format.ts";

/** A record in the form in which the catalog stores it. */
interface StoredRecord {
  readonly kind: RecordKind;
  readonly id: string;
  readonly value: Readonly<Record<string, unknown>>;
}

interface SavedRecord {
  readonly kind: BackupKind;
  readonly id: string;
  readonly value: unknown;
}

const lineSchema = z.object({
  kind: z.enum(RECORD_KINDS),
  id: z.string(),
  value: z.record(z.string(), z.unknown()),
});

/** The ids of these kinds become names of files. Other ids may have a slash or a colon. */
const FILE_ID_FIELDS: Partial<Record<RecordKind, string>> = {
  template: "template_id",
  job: "job_id",
  artifact: "artifact_id",
};

function hasValidId({ kind, id, value }: StoredRecord): boolean {
  const field = FILE_ID_FIELDS[kind];
  if (field !== undefined) return isSafeId(id) && value[field] === id;
  return /^[!-~]{1,256}$/.test(id) && (kind !== "tag" || value["name"] === id);
}

export const isBackupKind = (kind: LogicalKind): kind is BackupKind =>
  (BACKUP_KINDS as readonly string[]).includes(kind);

const invalidId = ({ kind, id }: StoredRecord) =>
  invalid(`a record of the kind ${kind} cannot have the id ${JSON.stringify(id.slice(0, 256))}`);

/** Returns undefined for a kind that backups leave out. @throws AppError backup_invalid */
function toSaved(record: StoredRecord): SavedRecord | undefined {
  if (!hasValidId(record)) throw invalidId(record);
  const { kind: storedKind } = record;
  if (storedKind !== "cluster") {
    return isBackupKind(storedKind) ? { ...record, kind: storedKind } : undefined;
  }
  for (const kind of CARRIED_KINDS) {
    const id = findCarriedId(kind, record);
    if (id === undefined) continue;
    if (!isBackupKind(kind)) return undefined;
    const value = parseCarrier(kind, record.value as ClusterConfig);
    if (value === undefined) throw invalid(`${kind} ${id} cannot be read`);
    return { kind, id, value };
  }
  // This also refuses the cluster's configuration: no backup may decide who is a member.
  throw invalidId(record);
}

/** Returns undefined for a kind that backups leave out. @throws AppError backup_invalid */
export function parseLine(line: string): SavedRecord | undefined {
  const { kind, id, value } = checked(lineSchema, parseJson(line, "a record"), "a record");
  const what = `${kind} ${JSON.stringify(id.slice(0, 256))}`;
  const schema: z.ZodType<RecordValues[RecordKind]> = ENTRY_SCHEMAS[kind];
  const stored = checked(schema, value, what);
  const present = upgradeRecord(kind, stored);
  // The schema has not seen the fields that the stored form hides.
  if (present !== stored) checked(schema, present, what);
  return toSaved({ kind, id, value: present });
}

/**
 * Returns a blank text for a kind that backups leave out.
 * @param record from the catalog, which has checked the value against its schema
 * @throws AppError backup_invalid if a restore would refuse the line
 */
export function formatLine(record: StoredRecord): string {
  if (toSaved(record) === undefined) return "";
  // Every reader of the backup's version must find the restrictions of secrets and builds.
  const value = toPreviousRecord(record.kind, record.value as RecordValues[RecordKind]);
  const line = `${JSON.stringify({ ...record, value })}\n`;
  if (!isTooDeep(line) && Buffer.byteLength(line) <= LINE_BYTES) return line;
  throw invalid(`${record.kind} ${record.id} is too large or nested too deeply`);
}
