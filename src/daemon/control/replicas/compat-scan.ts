/**
 * Compares this node's replicas with the versions that it would boot now, at the start and when one
 * of these versions changes. Changes that arrive together cause one scan, and changes during a scan
 * cause one more after it.
 */
import {
  adoptedBaseline,
  scanCompat,
  slicesInTurns,
  type NodeFact,
  type NodeScan,
  type ReplicaStatus,
  CLUSTER,
  SUBNET_VERSION,
  findSubnetDemand,
  isOfImage,
  withSubnetVersion,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";

export type CompatScanDeps = NodeDeps<"clock" | "log" | "queues" | "catalog" | "facts">;

/** An upgrade changes every replica, and each write costs about 0.1 ms. */
const REPLICAS_PER_TURN = 100;

const versionsKey = (node: NodeFact): string =>
  JSON.stringify([
    node.guest_image_version,
    node.agent_version,
    node.kernel_version,
    Object.entries(node.versions_extra).sort(),
    node.guest_support,
  ]);

export class CompatScanWorker {
  readonly queue: WorkQueue;
  readonly #deps: CompatScanDeps;
  #scanned = "";
  #running: Promise<NodeScan> | undefined;
  #queued: Promise<NodeScan> | undefined;

  constructor(deps: CompatScanDeps) {
    this.#deps = deps;
    this.queue = deps.queues.create({
      name: "compat-scan",
      settleMs: 250,
      retry: RETRY.bulk,
      watch: () => [
        deps.catalog.subscribe(({ kind, owner }) => {
          if (kind === "node" && owner === deps.facts.nodeId) this.queue.add();
        }),
      ],
      list: () => [""],
      isDue: () => {
        const node = this.#self();
        return node !== undefined && versionsKey(node) !== this.#scanned;
      },
      run: () => this.scan(),
    });
  }

  #self(): NodeFact | undefined {
    return this.#deps.facts.get("node", this.#deps.facts.nodeId);
  }

  /** Requests during a running scan share the next one. */
  scan(): Promise<NodeScan> {
    if (this.#running === undefined) {
      const run = this.#scan().finally(() => (this.#running = undefined));
      return (this.#running = run);
    }
    const after = this.#running.catch(() => undefined);
    this.#queued ??= after.then(() => {
      this.#queued = undefined;
      return this.scan();
    });
    return this.#queued;
  }

  async #scan(): Promise<NodeScan> {
    const { facts, clock, log } = this.#deps;
    const node = this.#self();
    const result = { node_id: facts.nodeId, healthy: true, scanned: 0, stale: 0, unknown: 0 };
    if (node === undefined) return { ...result, changed: 0 };
    let changed = 0;
    for await (const some of slicesInTurns(clock, this.#ready(), REPLICAS_PER_TURN)) {
      const written = [];
      for (const { id, replica } of some) {
        const demanding = this.#withSubnetDemand(id, replica);
        const status = scanCompat(demanding, node);
        result.scanned++;
        if (status === "STALE") result.stale++;
        if (status === "UNKNOWN") result.unknown++;
        if (status !== replica.compat_status || demanding !== replica)
          written.push(this.#write(id));
      }
      changed += (await Promise.all(written)).filter(Boolean).length;
    }
    this.#scanned = versionsKey(node);
    if (changed > 0) log.info("compat statuses have changed", { ...result, changed });
    return { ...result, changed };
  }

  /** A replica that was made while its node had the default range does not name that range. */
  #withSubnetDemand(id: string, replica: ReplicaStatus): ReplicaStatus {
    const { versions_extra: saved = {} } = replica;
    const demand = findSubnetDemand(saved, this.#self()?.versions_extra);
    if (demand === saved[SUBNET_VERSION]) return replica;
    const template = this.#deps.catalog.get(CLUSTER, "template", id)?.value;
    if (!template || !isOfImage(template)) return replica;
    return { ...replica, versions_extra: withSubnetVersion(saved, demand) };
  }

  #write(id: string): Promise<boolean> {
    const { facts, clock } = this.#deps;
    return facts.update("replica", id, (stored) => {
      const replica = this.#withSubnetDemand(id, stored);
      const compat_status = scanCompat(replica, this.#self());
      const isRight = replica === stored && replica.compat_status === compat_status;
      // The replica was replaced or removed meanwhile, and its new state is already right.
      if (replica.status !== "READY" || isRight) return undefined;
      return { ...replica, compat_status, compat_checked_unix: Math.floor(clock.now() / 1_000) };
    });
  }

  *#ready(): Iterable<{ id: string; replica: ReplicaStatus }> {
    const { catalog, facts } = this.#deps;
    for (const { id, value } of catalog.list("replica", { owner: facts.nodeId })) {
      if (value?.status === "READY") yield { id, replica: value };
    }
  }

  /** @returns true when this node's replica has taken over the node's versions */
  adopt(templateId: string): Promise<boolean> {
    const { facts, clock } = this.#deps;
    return facts.update("replica", templateId, (replica) => {
      const node = this.#self();
      const baseline = node === undefined ? undefined : adoptedBaseline(replica, node);
      const compat_checked_unix = Math.floor(clock.now() / 1_000);
      return baseline === undefined ? undefined : { ...replica, ...baseline, compat_checked_unix };
    });
  }
}
