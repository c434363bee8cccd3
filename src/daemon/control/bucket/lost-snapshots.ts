/**
 * Brings back snapshots that no node has any more. Their record names the files in the bucket,
 * as in a delivery, and the replica worker fetches them.
 */
import {
  FETCHED_FROM_BUCKET,
  candidateOrder,
  errorText,
  misfit,
  timestampNow,
  canBootSnapshot,
  type Frozen,
  type NodeFact,
  type TemplateRecord,
} from "../../../domain/index.ts";
import { describeFile } from "../artifacts/publish-file.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { listReplicas } from "../records/records.ts";
import { isPublished } from "../replicas/frozen-replicas.ts";
import type { BucketFiles } from "./bucket-files.ts";
import type { Entries } from "./entries.ts";
import type { BucketImages } from "./images.ts";
import { snapshotDetailsSchema, snapshotKey } from "./snapshots.ts";

export interface LostSnapshotDeps extends NodeDeps<
  "clock" | "random" | "log" | "catalog" | "records" | "nodes"
> {
  readonly entries: Entries;
  readonly files: BucketFiles;
  readonly images: Pick<BucketImages, "restore">;
  /** Nodes that are up and can use the bucket. */
  readonly listUsers: () => readonly NodeFact[];
  /** A member that is down is awaited for this long. */
  readonly repairAfterMs: number;
}

const isSettled = ({ kind, status }: TemplateRecord): boolean =>
  kind === "snapshot" && status !== "CREATING" && status !== "DELETING";

export class LostSnapshots {
  readonly #deps: LostSnapshotDeps;
  /** By id: when this node first found that no node which is up has the snapshot. */
  #since = new Map<string, number>();

  constructor(deps: LostSnapshotDeps) {
    this.#deps = deps;
  }

  /** Fetches the lost snapshots for which this node is the first that fits. */
  async pass(): Promise<void> {
    const { records, nodes, clock, repairAfterMs, log } = this.#deps;
    const now = clock.monotonic();
    const lost = [...records.list("template")].filter(
      (template) => isSettled(template) && this.#isLost(template),
    );
    this.#since = new Map(lost.map(({ template_id: id }) => [id, this.#since.get(id) ?? now]));
    for (const snapshot of lost) {
      const { template_id: id, desired_nodes } = snapshot;
      const mayReturn = desired_nodes.some((nodeId) => nodes.isMember(nodeId));
      if (mayReturn && now - (this.#since.get(id) ?? now) < repairAfterMs) continue;
      await this.fetch(snapshot, (frozen) => this.#choose(id, frozen) === nodes.self).catch(
        (error: unknown) => {
          const fields = { snapshot_id: id, reason: errorText(error) };
          log.warn("a lost snapshot cannot be fetched from the bucket", fields);
        },
      );
    }
  }

  /**
   * Has this node fetch the snapshot, if the bucket has it.
   * @throws AppError bucket_unavailable, artifact_corrupt, no_quorum, …
   */
  async fetch(snapshot: TemplateRecord, isOwn?: (frozen: Frozen) => boolean): Promise<void> {
    const { records, entries, files, images, log } = this.#deps;
    const { template_id: id, artifact_id = "" } = snapshot;
    const entry = await entries.find(snapshotKey(snapshot));
    const image = records.get("artifact", artifact_id);
    if (entry?.digests.every((digest) => files.isIntact(digest)) !== true) return;
    const { frozen, digests } = snapshotDetailsSchema.parse(entry.details);
    if (isOwn?.(frozen) === false || image === undefined || !(await images.restore(image))) return;
    // The snapshot's record comes first, so that the artifacts are never unused.
    const wanted = await records.update("template", id, (current) =>
      current && isSettled(current) ? this.#wantHere(current, frozen) : undefined,
    );
    if (wanted === undefined || !isSettled(wanted)) return;
    for (const { name, artifact_id } of frozen.layers === undefined ? frozen.files : []) {
      const digest = digests[name] ?? "";
      const file = { digest, manifest: await files.manifest(digest) };
      const about = { artifact_id, build_key: `frozen:${artifact_id}` };
      const artifact = describeFile(this.#deps, file, about);
      await records.update("artifact", artifact_id, (current) =>
        current?.status === "READY" && current.digest === digest ? undefined : artifact,
      );
    }
    log.info("a snapshot is fetched from the bucket", { snapshot_id: id });
  }

  /** Reports whether no node that is up has the snapshot or is fetching it. */
  #isLost({ template_id: id, desired_nodes, frozen }: TemplateRecord): boolean {
    const { catalog, nodes } = this.#deps;
    const isUp = (nodeId: string) => nodes.get(nodeId)?.healthy === true;
    const replicas = listReplicas(catalog, id).filter(({ node_id }) => isUp(node_id));
    if (replicas.some(({ status }) => status === "READY")) return false;
    const isFetchable = frozen !== undefined && isPublished(this.#deps, frozen);
    return !(isFetchable && desired_nodes.some(isUp));
  }

  #choose(id: string, frozen: Frozen): string | undefined {
    const open = this.#deps.listUsers().filter((node) => !node.drained);
    const fitting = open.filter((node) => !misfit(frozen, node));
    const able =
      fitting.length > 0 ? fitting : open.filter((node) => canBootSnapshot(frozen, node));
    return candidateOrder(
      id,
      able.map(({ node_id }) => node_id),
    )[0];
  }

  #wantHere(snapshot: TemplateRecord, frozen: Frozen): TemplateRecord {
    const { nodes, clock } = this.#deps;
    const withSelf = (nodeIds: readonly string[]) =>
      [...new Set([...nodeIds.filter((id) => nodes.isMember(id)), nodes.self])].sort();
    const scope = snapshot.distribution_scope ?? [];
    return {
      ...snapshot,
      frozen,
      desired_nodes: withSelf(snapshot.desired_nodes),
      // An empty scope already means every node.
      distribution_scope: scope.length === 0 ? [] : withSelf(scope),
      last_error: snapshot.status === "FAILED" ? FETCHED_FROM_BUCKET : snapshot.last_error,
      updated_at: timestampNow(clock),
    };
  }
}
