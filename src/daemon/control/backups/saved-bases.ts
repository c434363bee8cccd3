/**
 * The base snapshots below the saved guests of a backup. A restore puts them into service, because
 * templates that started on a new base would make the node keep two.
 */
import type { z } from "zod";
import { errorText, type DriverBase, type DriverLayers } from "../../../domain/index.ts";
import { createLocalParts } from "../bundles/export-parts.ts";
import { openStoredFile, type Opened, type StoredFileDeps } from "../bundles/exports.ts";
import { member } from "../bundles/write.ts";
import type { SharedBases } from "../replicas/shared-bases.ts";
import { toJson } from "./format.ts";
import type { Backup } from "./read.ts";
import type { RestoredFiles } from "./restore-files.ts";
import { BASE, type baseSchema } from "./sandbox-format.ts";
import type { FileWriter } from "./write-files.ts";

export interface BaseSource extends StoredFileDeps {
  readonly list: () => readonly DriverBase[];
  readonly layers: Pick<DriverLayers, "exportSnapshot">;
  readonly signal: AbortSignal | undefined;
}

/** Adds the bases whose memory the backup has. One that cannot be read is no gap: it can be booted. */
export async function* writeBases(
  source: BaseSource,
  files: FileWriter,
): AsyncGenerator<Uint8Array> {
  for (const { name, dir } of source.list().filter(({ digest }) => files.hasFile(digest))) {
    const opened: Opened[] = [];
    const open = async () => {
      const exported = await source.layers.exportSnapshot({ dir, templateId: name });
      for (const file of exported.files)
        opened.push(await openStoredFile(source, file, source.signal));
      return exported.description;
    };
    try {
      const description = await open().catch(() => source.signal?.throwIfAborted());
      if (description === undefined) continue;
      const base: z.infer<typeof baseSchema> = {
        name,
        description,
        files: opened.map(({ part }) => part),
      };
      yield* member(BASE, toJson(base));
      yield* files.writeShared(base.files, createLocalParts(opened));
    } finally {
      await Promise.all(opened.map(({ file }) => file.close()));
    }
  }
}

/** @returns warnings */
export async function restoreBases(
  sharedBases: Pick<SharedBases, "restore">,
  { bases, origins }: Pick<Backup, "bases" | "origins">,
  restored: Pick<RestoredFiles, "completeShared">,
): Promise<string[]> {
  const warnings = [];
  for (const { name, description, files: saved } of bases) {
    try {
      const files = [];
      for (const file of saved)
        files.push({ name: file.name, path: await restored.completeShared(file.digest, origins) });
      await sharedBases.restore({ name, description, files });
    } catch (error) {
      warnings.push(`the base snapshot ${name} is booted again: ${errorText(error)}`);
    }
  }
  return warnings;
}
