/**
 * The saved guests whose memory a backup's snapshots, commits and sandboxes share: base snapshots,
 * and the guests of templates. A restore puts them into service, because a guest that is started
 * anew would make the node keep both. A guest that is missing is no gap, since it can be started.
 */
import type { z } from "zod";
import {
  errorText,
  type BackupRecords,
  type BundleFile,
  type DriverBase,
  type DriverLayers,
  type DriverSnapshot,
  type SandboxInfo,
  type TemplateRecord,
} from "../../../domain/index.ts";
import { createLocalParts } from "../bundles/export-parts.ts";
import { openStoredFile, type Opened, type StoredFileDeps } from "../bundles/exports.ts";
import { member } from "../bundles/write.ts";
import { describeFrozen } from "../replicas/describe-frozen.ts";
import type { RestoredGuests } from "../replicas/restored-guests.ts";
import type { SharedBases } from "../replicas/shared-bases.ts";
import { toJson } from "./format.ts";
import type { Backup } from "./read.ts";
import type { RestoredFiles } from "./restore-files.ts";
import { BASE, GUEST, type baseSchema, type guestSchema } from "./sandbox-format.ts";
import type { FileWriter } from "./write-files.ts";

export interface SharedGuestSource extends StoredFileDeps {
  readonly listBases: () => readonly DriverBase[];
  readonly findReplica: (templateId: string) => DriverSnapshot | undefined;
  readonly layers: Pick<DriverLayers, "exportSnapshot">;
  readonly isolateGuests: boolean;
  readonly signal: AbortSignal | undefined;
}

interface OpenedGuest {
  readonly description: Readonly<Record<string, number>>;
  readonly files: BundleFile[];
  /** The digests of those files that are no link to a base snapshot's memory. */
  readonly ownDigests: readonly string[];
}

/** @param describe returns the member's name and content, or undefined to leave the guest out */
async function* writeGuest(
  source: SharedGuestSource,
  writer: FileWriter,
  snapshot: Pick<DriverSnapshot, "dir" | "templateId">,
  describe: (guest: OpenedGuest) => readonly [string, unknown] | undefined,
): AsyncGenerator<Uint8Array> {
  const opened: Opened[] = [];
  const open = async (): Promise<OpenedGuest> => {
    const { description, files: stored } = await source.layers.exportSnapshot(snapshot);
    for (const file of stored) opened.push(await openStoredFile(source, file, source.signal));
    const files = opened.map(({ part }) => part);
    const ownDigests = files.flatMap(({ digest }, at) =>
      stored[at]?.isFullMemory === true ? [] : digest,
    );
    return { description, files, ownDigests };
  };
  try {
    const guest = await open().catch(() => source.signal?.throwIfAborted());
    const described = guest && describe(guest);
    if (guest === undefined || described === undefined) return;
    yield* member(described[0], toJson(described[1]));
    yield* writer.writeShared(guest.files, createLocalParts(opened));
  } finally {
    await Promise.all(opened.map(({ file }) => file.close()));
  }
}

/** What a backup has of guests that may descend from a template's guest. */
interface Descendants {
  readonly records: Pick<BackupRecords, "template" | "artifact">;
  /** Snapshots and commits. */
  readonly saved: readonly TemplateRecord[];
  readonly sandboxes: readonly SandboxInfo[];
}

/** Spares opening the replicas of all other templates. */
function listAncestors({ records, saved, sandboxes }: Descendants): TemplateRecord[] {
  const ids = new Set([
    ...sandboxes.map(({ template_id }) => template_id),
    ...saved.map(({ parent_id }) => parent_id),
  ]);
  // The parent of a snapshot or commit may be a snapshot, which has the image of its template.
  const images = new Set(
    [...saved, ...[...ids].flatMap((id) => records.template.get(id ?? "") ?? [])].flatMap(
      ({ kind, artifact_id }) => (kind === "snapshot" ? [artifact_id] : []),
    ),
  );
  return [...records.template.values()].filter(
    ({ kind, frozen, template_id, artifact_id }) =>
      kind === "template" &&
      frozen === undefined &&
      (ids.has(template_id) || images.has(artifact_id)),
  );
}

/** Adds this node's guests whose memory has occurred in the backup. */
export async function* writeSharedGuests(
  source: SharedGuestSource,
  writer: FileWriter,
  descendants: Descendants,
): AsyncGenerator<Uint8Array> {
  for (const { template_id, artifact_id = "" } of listAncestors(descendants)) {
    const replica = source.findReplica(template_id);
    if (replica === undefined) continue;
    yield* writeGuest(source, writer, replica, ({ description, files, ownDigests }) => {
      const guest: z.infer<typeof guestSchema> = {
        template_id,
        rootfs_digest: descendants.records.artifact.get(artifact_id)?.digest ?? "",
        is_isolated: source.isolateGuests,
        frozen: describeFrozen(replica, { generation: 0, templateId: "" }, description, []),
        files,
      };
      return ownDigests.some(writer.hasFile) ? [GUEST, guest] : undefined;
    });
  }
  for (const { name, dir } of source.listBases().filter(({ digest }) => writer.hasFile(digest))) {
    yield* writeGuest(source, writer, { dir, templateId: name }, ({ description, files }) => {
      return [BASE, { name, description, files } satisfies z.infer<typeof baseSchema>];
    });
  }
}

export interface SharedGuestTargets {
  readonly sharedBases?: Pick<SharedBases, "restore"> | undefined;
  readonly restoredGuests: Pick<RestoredGuests, "add">;
}

/** @returns warnings */
export async function restoreSharedGuests(
  { sharedBases, restoredGuests }: SharedGuestTargets,
  { bases, guests, origins }: Pick<Backup, "bases" | "guests" | "origins">,
  restored: Pick<RestoredFiles, "completeShared">,
): Promise<string[]> {
  if (sharedBases === undefined) return [];
  const complete = async <Saved extends { readonly files: readonly BundleFile[] }>(
    saved: Saved,
  ) => {
    const files = [];
    for (const { name, digest } of saved.files)
      files.push({ name, path: await restored.completeShared(digest, origins) });
    return { ...(saved as Omit<Saved, "files">), files };
  };
  const warnings = [];
  for (const base of bases) {
    try {
      await sharedBases.restore(await complete(base));
    } catch (error) {
      warnings.push(`the base snapshot ${base.name} is booted again: ${errorText(error)}`);
    }
  }
  for (const guest of guests) {
    try {
      await restoredGuests.add(await complete(guest));
    } catch (error) {
      warnings.push(`the image of ${guest.template_id} is started again: ${errorText(error)}`);
    }
  }
  return warnings;
}
