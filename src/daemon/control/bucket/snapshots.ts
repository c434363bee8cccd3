/** Keeps the files of snapshots in the bucket. */
import { z } from "zod";
import {
  AppError,
  digestSchema,
  frozenArtifactId,
  frozenSchema,
  type CheckpointFiles,
  type Frozen,
  type RuntimeDriver,
  type TemplateRecord,
  type TransferFile,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { listReplicas, type Records } from "../records/records.ts";
import { describeFrozen } from "../replicas/describe-frozen.ts";
import type { ReplicasWorker } from "../replicas/replicas.ts";
import { SnapshotLayers } from "../replicas/snapshot-layers.ts";
import { Offer } from "../transfer/offer.ts";
import type { BucketFiles } from "./bucket-files.ts";
import type { Entries } from "./entries.ts";
import { keptForBackups, type BucketItem, type ItemSource } from "./items.ts";
import { DAMAGED, type BucketEntry, type EntryKey } from "./layout.ts";
import { toLocalFiles } from "./upload-file.ts";

export interface SnapshotDeps extends NodeDeps<"catalog" | "content"> {
  readonly records: Pick<Records, "list" | "get">;
  readonly replicas: Pick<ReplicasWorker, "snapshot">;
  readonly driver: Pick<RuntimeDriver, "exportSnapshot">;
  readonly localFiles: CheckpointFiles;
  readonly snapshotLayers: Pick<SnapshotLayers, "offer">;
  readonly entries: Entries;
  readonly files: Pick<BucketFiles, "listing">;
  readonly graceMs: number;
}

export const snapshotDetailsSchema = z.object({
  frozen: frozenSchema,
  /** By the file's name. */
  digests: z.record(z.string(), digestSchema),
});
type SnapshotDetails = z.infer<typeof snapshotDetailsSchema>;

/** An import may use the id of a deleted snapshot again. */
export const snapshotKey = ({ template_id, created_at }: TemplateRecord): EntryKey => ({
  kind: "snapshot",
  subject: template_id,
  version: created_at,
});

export class BucketSnapshots implements ItemSource {
  readonly kind = "snapshot";
  readonly #deps: SnapshotDeps;
  /**
   * By artifact id and project: the files of the last upload. Snapshots of one image share much,
   * but the time of an upload must say nothing about another project's files.
   */
  readonly #latest = new Map<string, readonly TransferFile[]>();

  constructor(deps: SnapshotDeps) {
    this.#deps = deps;
  }

  list(): BucketItem[] {
    const { catalog, records } = this.#deps;
    for (const id of this.#latest.keys()) {
      if (records.get("artifact", id.replace(/ .*/, "")) === undefined) this.#latest.delete(id);
    }
    return [...records.list("template")]
      .filter(({ kind, status }) => kind === "snapshot" && status !== "CREATING")
      .map((snapshot) => ({
        kind: this.kind,
        subject: snapshot.template_id,
        version: snapshotKey(snapshot).version,
        id: snapshot.template_id,
        project: snapshot.project,
        holders: () =>
          listReplicas(catalog, snapshot.template_id)
            .filter(({ status }) => status === "READY")
            .map(({ node_id }) => node_id),
        upload: (signal) => this.#upload(snapshot, signal),
      }));
  }

  findUnused = async (entries: readonly BucketEntry[]) =>
    keptForBackups(this.list(), entries, this.#deps.graceMs);

  /** Sends no request, and so takes any damaged file for one of the snapshot. */
  isKnownIntact(snapshot: TemplateRecord): boolean {
    const { entries, files } = this.#deps;
    if (entries.findName(snapshotKey(snapshot)) === undefined) return false;
    return !files.listing.all().some((name) => name.endsWith(DAMAGED));
  }

  async #upload(snapshot: TemplateRecord, signal: AbortSignal): Promise<void> {
    const { replicas, driver, snapshotLayers, content, localFiles } = this.#deps;
    const { template_id: id, generation } = snapshot;
    const made = replicas.snapshot(id);
    if (made === undefined) {
      throw new AppError(
        "template_has_no_ready_replica",
        `the files of ${id} are not on this node`,
      );
    }
    const layered = await snapshotLayers.offer(snapshot, made, signal);
    if (layered !== undefined)
      return this.#write(snapshot, { ...layered, files: layered.frozen.layers }, signal);
    const { files, description, release } = await driver.exportSnapshot(made, { signal });
    try {
      const named = files.map(({ name }) => ({ name, artifact_id: frozenArtifactId(id, name) }));
      const frozen = describeFrozen(
        made,
        { generation, templateId: made.templateId },
        description,
        named,
      );
      const offer = new Offer({ files: localFiles, content });
      await this.#write(snapshot, { offer, frozen, files: await offer.add(files, signal) }, signal);
    } finally {
      await release?.();
    }
  }

  async #write(
    snapshot: TemplateRecord,
    { offer, frozen, files }: { offer: Offer; frozen: Frozen; files: readonly TransferFile[] },
    signal: AbortSignal,
  ): Promise<void> {
    const key = [snapshot.artifact_id, snapshot.project].join(" ");
    const details: SnapshotDetails = {
      frozen,
      digests: Object.fromEntries(files.map(({ name, digest }) => [name, digest])),
    };
    const local = toLocalFiles(offer, files, this.#latest.get(key));
    await this.#deps.entries.write({ ...snapshotKey(snapshot), details }, local, signal);
    this.#latest.set(key, files);
  }
}
