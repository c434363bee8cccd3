/** Replaces the lost copies of those snapshots on this node that have a number of copies. */
import {
  backoffMs,
  errorText,
  planCopies,
  type Log,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { Nodes } from "../records/nodes.ts";
import { HolderSights } from "../replicas/holder-sight.ts";
import { toDeliverySight, type DeliveryDeps } from "./delivery-request.ts";
import { ensureCopies } from "./snapshot-copies.ts";

export interface CopyRepairDeps extends DeliveryDeps {
  readonly nodes: Nodes;
  /** Lists the snapshots of sandboxes whose files are on this node. */
  readonly listOwn: () => Iterable<{ readonly id: string }>;
  /** A holder that is down for this long is replaced. */
  readonly repairAfterMs: number;
  /** False while this node may lack the facts about other nodes' copies. */
  readonly isInTouch: () => boolean;
  readonly log: Log;
}

/** Groups changes that arrive together. */
const SETTLE_MS = 500;
const PARALLEL_REPAIRS = 2;
const RETRY = { firstMs: 2_000, maxMs: 300_000 };

export class CopyRepair {
  readonly #deps: CopyRepairDeps;
  readonly #sights: HolderSights;
  readonly #closing = new AbortController();
  readonly #working = new Map<string, Promise<void>>();
  /** By snapshot, until a repair succeeds or is no longer needed. */
  #failures = new Map<string, { readonly count: number; readonly retryAt: number }>();
  readonly #unsubscribe: (() => void)[] = [];
  #timer: { cancel(): void } | undefined;

  constructor(deps: CopyRepairDeps) {
    this.#deps = deps;
    this.#sights = new HolderSights(deps, () => this.reconcile());
  }

  start(): void {
    const { catalog, records, nodes } = this.#deps;
    const onNode = (nodeId: string): void => {
      this.#sights.see(nodeId);
      this.reconcile();
    };
    this.#unsubscribe.push(
      nodes.onChange(onNode),
      catalog.subscribe(({ kind, id, owner }) => {
        if (kind === "node") onNode(owner);
        const isAbout = kind === "template" || kind === "replica";
        if (isAbout && wantsCopies(records.get("template", id))) this.reconcile();
      }),
    );
    this.reconcile();
  }

  async stop(): Promise<void> {
    this.#closing.abort();
    this.#timer?.cancel();
    this.#sights.stop();
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
    await Promise.all(this.#working.values());
  }

  reconcile(): void {
    if (this.#closing.signal.aborted) return;
    this.#timer ??= this.#deps.clock.after(SETTLE_MS, () => {
      this.#timer = undefined;
      this.#repairAll();
    });
  }

  #repairAll(): void {
    const { records, listOwn, isInTouch, clock } = this.#deps;
    const lacking = [...listOwn()]
      .map(({ id }) => id)
      .filter((id) => this.#isDue(records.get("template", id)));
    this.#failures = new Map([...this.#failures].filter(([id]) => lacking.includes(id)));
    if (lacking.length === 0) return;
    this.reconcile();
    if (!isInTouch()) return;
    for (const id of lacking) {
      if (this.#working.size >= PARALLEL_REPAIRS) return;
      const isWaiting = clock.monotonic() < (this.#failures.get(id)?.retryAt ?? 0);
      if (!isWaiting && !this.#working.has(id)) this.#working.set(id, this.#repair(id));
    }
  }

  /** Of the nodes that are up and have the snapshot, the first one repairs it. */
  #isDue(snapshot: TemplateRecord | undefined): boolean {
    if (!wantsCopies(snapshot) || snapshot.status !== "READY") return false;
    const { nodes } = this.#deps;
    const sight = toDeliverySight(this.#deps, snapshot);
    const [first] = sight.replicas
      .filter(({ node_id, status }) => status === "READY" && nodes.get(node_id)?.healthy === true)
      .map(({ node_id }) => node_id)
      .sort();
    // Also the other holders plan, because that begins the wait for a node that is down.
    const { targets } = planCopies(sight, snapshot.copies ?? 1, this.#sights.isAwaited);
    return first === nodes.self && targets.length > 0;
  }

  async #repair(id: string): Promise<void> {
    const { clock, log } = this.#deps;
    const { signal } = this.#closing;
    try {
      const wanted = { isAwaited: this.#sights.isAwaited, signal };
      const { holders } = await ensureCopies(this.#deps, id, wanted);
      log.info("a snapshot has got its copies", { snapshot_id: id, nodes: holders });
    } catch (error) {
      if (signal.aborted) return;
      const count = (this.#failures.get(id)?.count ?? 0) + 1;
      this.#failures.set(id, { count, retryAt: clock.monotonic() + backoffMs(RETRY, count) });
      log.warn("a snapshot lacks copies", { snapshot_id: id, reason: errorText(error) });
    } finally {
      this.#working.delete(id);
    }
  }
}

const wantsCopies = (record: TemplateRecord | undefined): record is TemplateRecord =>
  record?.kind === "snapshot" && record.copies !== undefined;
