/** Writes a backup as a stream: the records, then the requested files. */
import { promisify } from "node:util";
import { gzip } from "node:zlib";
import {
  BACKUP_KINDS,
  BUNDLE_MANIFEST_BYTES,
  CLUSTER,
  CONFIG_ID,
  emptyBackup,
  encodeChunkManifest,
  errorText,
  isAppError,
  isInService,
  isIrreplaceable,
  type BackupHeader,
  type BackupRecords,
  type BackupTrouble,
  type Catalog,
} from "../../../domain/index.ts";
import type { Export } from "../bundles/exports.ts";
import { MANIFEST, SIGNATURE, chunksName, segmentName, splitSegments } from "../bundles/format.ts";
import { BundleInput } from "../bundles/input.ts";
import { Members, readChunks } from "../bundles/read.ts";
import { member, withEnd } from "../bundles/write.ts";
import { BACKUP_SUM, BATCH_CHARACTERS, END, HEADER, RECORDS } from "./format.ts";

export interface BackupContent {
  readonly header: BackupHeader;
  readonly records: BackupRecords;
  /** Exports a template or snapshot from any node that has its files. */
  readonly open: (templateId: string) => Promise<Export>;
}

/**
 * Takes the records of this moment. It never waits, so no write comes in between, and it copies
 * only references, because the catalog never changes a value. Members and join tokens are left out:
 * a restored cluster must not pass for the original cluster.
 */
export function captureRecords(catalog: Pick<Catalog, "list">): BackupRecords {
  const records = emptyBackup();
  for (const kind of BACKUP_KINDS) {
    const byId: Map<string, unknown> = records[kind];
    for (const { id, value } of catalog.list(kind, { owner: CLUSTER })) byId.set(id, value);
  }
  records.cluster.delete(CONFIG_ID);
  return records;
}

const jsonMember = (name: string, value: unknown) =>
  member(name, Buffer.from(`${JSON.stringify(value, null, 2)}\n`));

function* batchRecords(records: BackupRecords): Generator<string> {
  let text = "";
  for (const kind of BACKUP_KINDS) {
    for (const [id, value] of records[kind]) {
      text += `${JSON.stringify({ kind, id, value })}\n`;
      if (text.length < BATCH_CHARACTERS) continue;
      yield text;
      text = "";
    }
  }
  if (text !== "") yield text;
}

/** Copies a bundle's manifest and files as they are, but no root filesystem a second time. */
async function* copyFiles(
  { manifest, body }: Export,
  written: Set<string>,
): AsyncGenerator<Uint8Array> {
  const input = new BundleInput(body, () => undefined);
  const members = new Members(input);
  try {
    const limits = { min: 1, max: BUNDLE_MANIFEST_BYTES };
    yield* member(MANIFEST, (await members.next([MANIFEST], limits)).bytes);
    await members.next([SIGNATURE], limits);
    for (const [index, file] of manifest.files.entries()) {
      const isNew = index > 0 || !written.has(file.digest);
      const chunks = await readChunks(members, index, file);
      if (isNew) yield* member(chunksName(index), encodeChunkManifest(chunks));
      let at = 0;
      for (const { sizeBytes } of splitSegments(chunks)) {
        const names = [segmentName(index, at, "deflated"), segmentName(index, at++, "plain")];
        const { name, bytes } = await members.next(names, { min: 1, max: sizeBytes });
        if (isNew) yield* member(name, bytes);
      }
    }
    written.add(manifest.artifact.digest);
  } finally {
    await input.close();
  }
}

async function* writeMembers({ header, records, open }: BackupContent): AsyncGenerator<Uint8Array> {
  yield* jsonMember(HEADER, header);
  for (const text of batchRecords(records)) yield* member(RECORDS, await promisify(gzip)(text));
  const missing: BackupTrouble[] = [];
  const written = new Set<string>();
  for (const [template_id, template] of header.files === "none" ? [] : records.template) {
    const isWanted =
      header.files === "all" ? isInService(template) : isIrreplaceable(template, records);
    const digest = records.artifact.get(template.artifact_id ?? "")?.digest ?? "";
    if (!isWanted || (template.kind === "template" && written.has(digest))) continue;
    const bundle = await open(template_id).catch((error: unknown) => {
      if (!isAppError(error)) throw error;
      // The files of a template that has been deleted since do not count as missing.
      if (error.code === "template_not_found") return;
      missing.push({ template_id, reason: errorText(error).slice(0, 500) });
    });
    if (bundle !== undefined) yield* copyFiles(bundle, written);
  }
  yield* jsonMember(END, { missing });
}

/** @throws errors of a file that has begun; the bytes so far are then no valid backup */
export const writeBackup = (content: BackupContent): AsyncGenerator<Uint8Array> =>
  withEnd(writeMembers(content), BACKUP_SUM);
