/** The bucket as a holder of the checkpoints of durable sandboxes and volumes. */
import { z } from "zod";
import { AppError, itemKeys } from "../../../domain/index.ts";
import {
  savedCheckpointSchema,
  type CheckpointHolder,
  type CheckpointRef,
  type OpenedCheckpoint,
  type SavedCheckpoint,
} from "../ownership/copies/holder.ts";
import type { SavedIndex } from "../inventory/saved-index.ts";
import type { Records } from "../records/records.ts";
import type { BucketFiles } from "./bucket-files.ts";
import type { EncryptedBucket } from "./encrypted-bucket.ts";
import type { Entries } from "./entries.ts";
import type { BucketItem, ItemSource } from "./items.ts";
import { folderOf, type BucketEntry, type EntryKey } from "./layout.ts";
import type { ChunkSource } from "../transfer/transfer-rpc.ts";
import { toLocalFiles } from "./upload-file.ts";
import {
  forgetHolder,
  isCheckpointNeeded,
  restoreCheckpoint,
} from "../ownership/copies/holder-records.ts";

export interface CheckpointDeps {
  readonly bucket: EncryptedBucket;
  readonly files: BucketFiles;
  readonly entries: Entries;
  readonly records: Pick<Records, "get" | "update">;
  readonly saved: Pick<SavedIndex, "get" | "list">;
  readonly ownFolder: () => Promise<string>;
}

const detailsSchema = z.object({
  saved: savedCheckpointSchema,
  /** Orders the checkpoints of one epoch, which a node's clock could not. */
  sequence: z.number().int(),
});
type Details = z.infer<typeof detailsSchema>;

const toKey = ({ record_id, checkpoint_id }: CheckpointRef): EntryKey => ({
  kind: "checkpoint",
  subject: record_id,
  version: checkpoint_id,
});

const findNewest = (versions: readonly BucketEntry[]): Details | undefined =>
  versions
    .map(({ details }) => detailsSchema.parse(details))
    .sort((a, b) => a.saved.epoch - b.saved.epoch || a.sequence - b.sequence)
    .at(-1);

export class BucketCheckpoints implements CheckpointHolder, ItemSource {
  readonly kind = "checkpoint";
  readonly #deps: CheckpointDeps;

  constructor(deps: CheckpointDeps) {
    this.#deps = deps;
  }

  /** With another key the bucket is another holder, and gets every checkpoint again. */
  get id(): string {
    return `s3:${this.#deps.bucket.key?.id ?? ""}`;
  }

  isUp = (): boolean => this.#deps.bucket.isUp;

  async store(saved: SavedCheckpoint, source: ChunkSource, signal: AbortSignal): Promise<void> {
    const { entries } = this.#deps;
    const key = toKey(saved);
    const versions = await entries.listVersions(key);
    const sequences = versions.map(({ details }) => detailsSchema.parse(details).sequence);
    const details: Details = { saved, sequence: Math.max(0, ...sequences) + 1 };
    const earlier = findNewest(versions)?.saved.checkpoint;
    const local = (["files", "volumes"] as const).flatMap((part) =>
      toLocalFiles(source, saved.checkpoint[part], earlier?.[part]),
    );
    await entries.write({ ...key, details }, local, signal);
  }

  async open(ref: CheckpointRef): Promise<OpenedCheckpoint> {
    const { files } = this.#deps;
    const entry = await this.#find(ref);
    if (entry === undefined) {
      throw new AppError("artifact_source_missing", "the checkpoint is not in the bucket");
    }
    return { saved: detailsSchema.parse(entry.details).saved, source: files.openSource() };
  }

  /** Owners upload checkpoints as they make them, so the worker only finds those that are lost. */
  list(): BucketItem[] {
    return [...this.#deps.saved.list()].map(([record_id, { node_id, saved }]) => {
      const ref = { record_id, checkpoint_id: saved.checkpoint_id };
      return {
        kind: this.kind,
        subject: record_id,
        version: ref.checkpoint_id,
        id: itemKeys(saved.item)[0] ?? record_id,
        project: saved.item.project,
        holders: () => [node_id],
        ...(saved.holders.includes(this.id) && { upload: () => this.#repair(ref) }),
      };
    });
  }

  /** A subject's newest checkpoint here stays, also if the bucket has missed a later one. */
  async findUnused(all: readonly BucketEntry[]): Promise<[BucketEntry, number][]> {
    const unused: [BucketEntry, number][] = [];
    for (const [record_id, versions] of Map.groupBy(all, ({ subject }) => subject)) {
      const named = this.#deps.saved.get(record_id)?.saved?.checkpoint_id;
      const kept = named === undefined ? [] : [named, findNewest(versions)?.saved.checkpoint_id];
      for (const entry of versions.filter(({ version }) => !kept.includes(version))) {
        const ref = { record_id, checkpoint_id: entry.version };
        if (!(await isCheckpointNeeded(this.#deps.records, ref, this.id))) unused.push([entry, 0]);
      }
    }
    return unused;
  }

  /**
   * Has nodes take over the newest checkpoints of another cluster.
   * @returns warnings
   */
  async restore(folder: string): Promise<string[]> {
    const { entries, files, records, ownFolder } = this.#deps;
    if (folder === (await ownFolder())) return [];
    const found = await entries.readAll(
      entries.listing.all().filter((key) => folderOf(key) === folder),
    );
    const checkpoints = found.filter(({ kind }) => kind === this.kind);
    const warnings: string[] = [];
    let count = 0;
    for (const [record_id, versions] of Map.groupBy(checkpoints, ({ subject }) => subject)) {
      const intact = versions.filter(({ digests }) =>
        digests.every((digest) => files.isIntact(digest)),
      );
      const saved = findNewest(intact)?.saved;
      const info = saved?.subject.sandbox?.info;
      if (saved === undefined) warnings.push(`the checkpoint of ${record_id} is damaged`);
      else if (info !== undefined && records.get("template", info.template_id) === undefined) {
        warnings.push(`${info.sandbox_id} is not restored: the backup lacks ${info.template_id}`);
      } else {
        await restoreCheckpoint(records, saved, this.id);
        count++;
      }
    }
    const note = `durable sandboxes and volumes that nodes now take over from the bucket: ${count}`;
    return count === 0 ? warnings : [...warnings, note];
  }

  /** Searches all clusters, because a restored checkpoint is that of the lost cluster. */
  async #find(ref: CheckpointRef): Promise<BucketEntry | undefined> {
    const { entries } = this.#deps;
    const key = toKey(ref);
    const own = (await entries.listVersions(key)).find(({ version }) => version === key.version);
    if (own !== undefined) return own;
    await entries.refresh();
    return entries.find(key);
  }

  /** Makes the owner save the subject again, if the bucket has lost a part of its checkpoint. */
  async #repair(ref: CheckpointRef): Promise<void> {
    const { files, records } = this.#deps;
    const entry = await this.#find(ref);
    const checks = (entry?.digests ?? []).map((digest) => files.checkIntact(digest));
    if (entry !== undefined && !(await Promise.all(checks)).includes(false)) return;
    await forgetHolder(records, ref, this.id);
  }
}
