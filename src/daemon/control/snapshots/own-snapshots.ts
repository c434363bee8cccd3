/**
 * Keeps the records of sandboxes' snapshots on this node's disk. Such a snapshot exists only once,
 * so it is removed only after somebody has deleted it. If its record is missing, it is restored
 * from the snapshot's sidecar. If the snapshot can't be started now, its replica says why.
 */
import {
  CLUSTER,
  timestampNow,
  type DriverSnapshot,
  type ReplicaStatus,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { NOT_YET, RESYNC_MS, type WorkKind } from "../../../system/work/work-queue.ts";
import { readKnownSnapshots } from "./known-snapshots.ts";
import { changeStatus } from "./sandbox-jobs.ts";
import type { KeptSnapshot } from "../replicas/made-replicas.ts";
import type { ReplicasWorker } from "../replicas/replicas.ts";

export interface OwnSnapshotDeps extends NodeDeps<
  "clock" | "log" | "catalog" | "records" | "facts"
> {
  readonly replicas: Pick<
    ReplicasWorker,
    "adopt" | "canFetch" | "sidecars" | "isWorking" | "ofSandboxes" | "findKept" | "snapshot"
  >;
  /**
   * True if this node is alone or in sync with another member. Otherwise it may have missed a
   * deletion.
   */
  readonly isInTouch: () => boolean;
}

export class OwnSnapshots implements WorkKind {
  readonly name = "own-snapshots";
  readonly resyncMs = RESYNC_MS;
  readonly #deps: OwnSnapshotDeps;
  /** Snapshots without record and sidecar that were already logged. */
  readonly #nameless = new Set<string>();

  constructor(deps: OwnSnapshotDeps) {
    this.#deps = deps;
  }

  *list(): Iterable<string | undefined> {
    const { catalog, records, facts, replicas } = this.#deps;
    yield* replicas.ofSandboxes();
    for (const { id } of catalog.list("replica", { owner: facts.nodeId })) {
      const isSnapshot = records.get("template", id)?.kind === "snapshot";
      yield isSnapshot && replicas.findKept(id) === undefined ? id : undefined;
    }
  }

  isDue = (id: string): boolean => !this.#deps.replicas.isWorking(id);

  async run(id: string): Promise<unknown> {
    const kept = this.#deps.replicas.findKept(id);
    if (kept === undefined) return this.#publishGone(id);
    return (await this.#settle(kept)) ? undefined : NOT_YET;
  }

  /** @returns false if it has to wait for other nodes */
  async #settle(keptSnapshot: KeptSnapshot): Promise<boolean> {
    const { catalog, replicas, facts } = this.#deps;
    const { id, snapshot } = keptSnapshot;
    const entry = catalog.get(CLUSTER, "template", id);
    if (entry !== undefined && entry.value === undefined) {
      await replicas.sidecars.remove(snapshot.dir);
      return true;
    }
    const record = entry?.value ?? (await this.#giveRecord(keptSnapshot));
    if (record === undefined) return this.#nameless.has(id);
    // A job or a deletion is working on the snapshot.
    if (record.status === "CREATING" || record.status === "DELETING") return true;
    if (keptSnapshot.reason === undefined) await replicas.sidecars.write({ record, snapshot });
    const wanted = record.desired_nodes.includes(facts.nodeId)
      ? record
      : await this.#addSelf(id, record);
    if (keptSnapshot.reason === undefined) await this.#publishReady(wanted, snapshot);
    else await this.#publishUnusable(wanted, keptSnapshot.reason);
    return true;
  }

  /**
   * Restores the record from the sidecar, in this node's current cluster. Returns undefined if that
   * is impossible now.
   */
  async #giveRecord({ id, snapshot, reason }: KeptSnapshot): Promise<TemplateRecord | undefined> {
    const { catalog, records, replicas, facts, clock, log, isInTouch } = this.#deps;
    if (!isInTouch()) return undefined;
    // Reads from a quorum first, because the snapshot may have been deleted while this node was
    // away.
    await records.read("template", id);
    if (catalog.get(CLUSTER, "template", id) !== undefined) return undefined;
    const known = (await readKnownSnapshots(catalog))[id];
    if (known !== undefined) {
      // The purged tombstone had at least this version. With it, the files go as after any deletion.
      await catalog.merge([{ owner: CLUSTER, kind: "template", id, version: known + 1 }]);
      log.info("a snapshot was deleted in this node's absence", { snapshot_id: id });
      return undefined;
    }
    const sidecar = await replicas.sidecars.read(snapshot.dir);
    if (sidecar === undefined) {
      if (!this.#nameless.has(id)) {
        const fields = { snapshot_id: id, dir: snapshot.dir };
        log.warn("a sandbox's snapshot has no record and no sidecar: the folder is kept", fields);
      }
      this.#nameless.add(id);
      return undefined;
    }
    const at = timestampNow(clock);
    const adopted = adoptedRecord(sidecar.record, { nodeId: facts.nodeId, reason, at });
    const record = await records.update("template", id, (now) =>
      now === undefined ? adopted : undefined,
    );
    log.info("the record of a sandbox's snapshot was restored", { snapshot_id: id });
    return record;
  }

  /**
   * Adds this node to the record's list. The others may have dropped it while it was away or
   * removed.
   */
  async #addSelf(id: string, record: TemplateRecord): Promise<TemplateRecord> {
    const { records, facts, clock } = this.#deps;
    const at = timestampNow(clock);
    const withSelf = (nodes: readonly string[]) => [...new Set([...nodes, facts.nodeId])].sort();
    const changed = await records.update("template", id, (now) => {
      if (now === undefined || now.status === "DELETING") return undefined;
      if (now.desired_nodes.includes(facts.nodeId)) return undefined;
      const scope = now.distribution_scope ?? [];
      return {
        ...now,
        desired_nodes: withSelf(now.desired_nodes),
        // An empty scope already means every node.
        distribution_scope: scope.length === 0 ? [] : withSelf(scope),
        updated_at: at,
      };
    });
    return changed ?? record;
  }

  async #publishReady(record: TemplateRecord, snapshot: DriverSnapshot): Promise<void> {
    const { facts, replicas } = this.#deps;
    const id = record.template_id;
    if (facts.get("replica", id)?.status !== "READY") await replicas.adopt(record, snapshot);
    if (record.status !== "FAILED") return;
    await changeStatus(this.#deps, id, { from: "FAILED", event: "ready" }, { last_error: "" });
  }

  async #publishUnusable(record: TemplateRecord, reason: string): Promise<void> {
    const { facts, replicas } = this.#deps;
    const id = record.template_id;
    // The files can be fetched from other nodes, and the replica worker reports on that.
    if (replicas.canFetch(id)) return;
    const message = `${id} is kept on ${facts.nodeId} and cannot be started now: ${reason}`;
    const replica = facts.get("replica", id);
    if (replica?.status === "FAILED" && replica.error_message === message) return;
    await this.#publishFailed(record, { ...replica, kept: true }, message);
  }

  async #publishGone(id: string): Promise<void> {
    const { facts, records, replicas } = this.#deps;
    const [record, replica] = [records.get("template", id), facts.get("replica", id)];
    if (record === undefined || replica?.status !== "READY") return;
    if (replicas.snapshot(id) !== undefined || replicas.canFetch(id)) return;
    await this.#publishFailed(record, replica, `the files of ${id} are gone from ${facts.nodeId}`);
  }

  async #publishFailed(
    record: TemplateRecord,
    replica: Partial<ReplicaStatus>,
    error_message: string,
  ): Promise<void> {
    const { facts, log } = this.#deps;
    const { template_id: id, instance_type, generation } = record;
    const fields = { snapshot_id: id, reason: error_message };
    log.error("a snapshot cannot be started here", fields);
    await facts.put("replica", id, {
      node_id: facts.nodeId,
      node_ip: "",
      instance_type,
      generation,
      ...replica,
      status: "FAILED",
      phase: "FAILED",
      cleanup_required: true,
      last_error_phase: "SNAPSHOTTING",
      error_message,
    });
  }
}

/** Drops fields that only had a meaning in the previous cluster. */
function adoptedRecord(
  {
    epoch: _epoch,
    deletion: _deletion,
    frozen: _frozen,
    generations: _generations,
    ...kept
  }: TemplateRecord,
  here: { readonly nodeId: string; readonly reason: string | undefined; readonly at: string },
): TemplateRecord {
  return {
    ...kept,
    status: here.reason === undefined ? "READY" : "FAILED",
    last_error: here.reason ?? "",
    desired_nodes: [here.nodeId],
    distribution_scope: [here.nodeId],
    updated_at: here.at,
  };
}
