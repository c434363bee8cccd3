/**
 * Compares this node's replicas with the versions that it would boot now, at the start and when one
 * of these versions changes. Changes that arrive together cause one scan, and changes during a scan
 * cause one more after it.
 */
import {
  adoptedBaseline,
  scanCompat,
  slicesInTurns,
  type Catalog,
  type Clock,
  type Log,
  type NodeFact,
  type NodeScan,
  type ReplicaStatus,
} from "../../../domain/index.ts";
import type { Facts } from "../records/records.ts";

export interface CompatScanDeps {
  readonly catalog: Catalog;
  readonly facts: Facts;
  readonly clock: Clock;
  readonly log: Log;
}

const SETTLE_MS = 250;
/** An upgrade changes every replica, and each write costs about 0.1 ms. */
const REPLICAS_PER_TURN = 100;

const versionsKey = (node: NodeFact): string =>
  JSON.stringify([
    node.guest_image_version,
    node.agent_version,
    node.kernel_version,
    Object.entries(node.versions_extra).sort(),
  ]);

export class CompatScanWorker {
  readonly #deps: CompatScanDeps;
  #scanned = "";
  #timer: { cancel(): void } | undefined;
  #running: Promise<NodeScan> | undefined;
  #queued: Promise<NodeScan> | undefined;
  #stopped = false;
  #unsubscribe: () => void = () => undefined;

  constructor(deps: CompatScanDeps) {
    this.#deps = deps;
  }

  /** Scans once, and again after each change of this node's versions. */
  start(): void {
    const { catalog, facts } = this.#deps;
    this.#unsubscribe = catalog.subscribe((entry) => {
      if (entry.kind === "node" && entry.owner === facts.nodeId) this.#consider();
    });
    this.#consider();
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    this.#unsubscribe();
    this.#timer?.cancel();
    await Promise.allSettled([this.#running, this.#queued]);
  }

  #self(): NodeFact | undefined {
    return this.#deps.facts.get("node", this.#deps.facts.nodeId);
  }

  #consider(): void {
    const node = this.#self();
    if (this.#stopped || node === undefined || versionsKey(node) === this.#scanned) return;
    this.#timer ??= this.#deps.clock.after(SETTLE_MS, () => {
      this.#timer = undefined;
      this.scan().catch((error: unknown) => {
        this.#deps.log.warn("the compat scan failed", { err: error });
      });
    });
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
        const status = scanCompat(replica, node);
        result.scanned++;
        if (status === "STALE") result.stale++;
        if (status === "UNKNOWN") result.unknown++;
        if (status !== replica.compat_status) written.push(this.#write(id));
      }
      changed += (await Promise.all(written)).filter(Boolean).length;
    }
    this.#scanned = versionsKey(node);
    if (changed > 0) log.info("compat statuses have changed", { ...result, changed });
    return { ...result, changed };
  }

  #write(id: string): Promise<boolean> {
    const { facts, clock } = this.#deps;
    return facts.update("replica", id, (replica) => {
      const compat_status = scanCompat(replica, this.#self());
      // The replica was replaced or removed meanwhile, and its new state is already right.
      if (replica.status !== "READY" || replica.compat_status === compat_status) return undefined;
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
