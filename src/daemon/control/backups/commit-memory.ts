/**
 * The saved guest of a commit, which no boot makes again. Its files are artifacts, which a backup
 * has as it has the files that sandboxes share.
 */
import type { z } from "zod";
import {
  AppError,
  errorText,
  nextRedoGeneration,
  type ArtifactRecord,
  type BackupRecords,
  type BackupTrouble,
  type TemplateRecord,
} from "../../../domain/index.ts";
import { createLocalParts } from "../bundles/export-parts.ts";
import type { Opened } from "../bundles/exports.ts";
import { member } from "../bundles/write.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { listReplicas } from "../records/records.ts";
import { toJson } from "./format.ts";
import type { Backup } from "./read.ts";
import type { RestoredFiles } from "./restore-files.ts";
import { COMMIT, type commitSchema } from "./sandbox-format.ts";
import type { FileWriter } from "./write-files.ts";

type Records = Pick<BackupRecords, "artifact">;

export const hasMemory = ({ kind, frozen }: TemplateRecord): boolean =>
  kind === "template" && frozen !== undefined;

const listArtifacts = ({ frozen }: TemplateRecord, records: Records): ArtifactRecord[] =>
  (frozen?.files ?? []).map(({ artifact_id }) => {
    const artifact = records.artifact.get(artifact_id);
    if (artifact?.status === "READY") return artifact;
    throw new AppError("artifact_not_ready", `${artifact_id} is not READY`);
  });

interface Target {
  readonly records: Records;
  /** Opens an artifact of any node. */
  readonly openArtifact: (artifact: ArtifactRecord) => Promise<Opened>;
  readonly files: FileWriter;
  readonly missing: BackupTrouble[];
}

/** @throws errors of a file that has begun */
export async function* writeMemory(
  template: TemplateRecord,
  { records, openArtifact, files, missing }: Target,
): AsyncGenerator<Uint8Array> {
  const { template_id } = template;
  const opened: Opened[] = [];
  try {
    try {
      for (const artifact of listArtifacts(template, records))
        opened.push(await openArtifact(artifact));
    } catch (error) {
      missing.push({ template_id, reason: `its memory: ${errorText(error)}`.slice(0, 500) });
      return;
    }
    const described = opened.map(({ part }) => ({ ...part, name: "memory" }));
    const commit: z.infer<typeof commitSchema> = { template_id, files: described };
    yield* member(COMMIT, toJson(commit));
    yield* files.writeShared(described, createLocalParts(opened));
  } finally {
    await Promise.all(opened.map(({ file }) => file.close()));
  }
}

/**
 * Lets the redo that follows continue from the commit's memory, also if a member of 0.5.0 leads that
 * redo. That is the backup's memory, or else the memory that the cluster still has.
 */
export async function restoreMemory(
  { records, catalog }: NodeDeps<"records" | "catalog">,
  lost: TemplateRecord,
  backup: Pick<Backup, "records" | "origins" | "commits">,
  files: Pick<RestoredFiles, "installArtifact">,
): Promise<void> {
  const { template_id: id } = lost;
  const saved = backup.commits.has(id) ? backup.records.template.get(id) : undefined;
  const { frozen } = saved ?? lost;
  if (frozen === undefined) return;
  // The record comes first, because it keeps the artifacts from being collected.
  await records.update("template", id, (current) => {
    if (current === undefined || current.status === "DELETING") return undefined;
    const generation = nextRedoGeneration(current, listReplicas(catalog, id));
    return { ...current, frozen: { ...frozen, generation } };
  });
  for (const artifact of saved === undefined ? [] : listArtifacts(saved, backup.records))
    await files.installArtifact(artifact, backup.origins);
}
