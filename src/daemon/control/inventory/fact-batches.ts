/**
 * Lets a node that starts many sandboxes write their facts in batches, because a message costs each
 * member far more than an entry in it. The writes wait, and not only their messages: a catalog that
 * is ahead of its messages has another state hash, so the members would fetch the difference.
 *
 * A fact that cannot wait takes all waiting facts along. So the inventory and the counts of refs
 * that a lost node leaves behind describe the same moment. A fact that decides about a name or a
 * quota waits too, but is deposited with two voters at once, and takes the waiting facts there.
 */
import {
  LIMITS,
  RESOURCES,
  findLimit,
  isInventoryId,
  nodesOfSandboxId,
  sandboxKeys,
  type FactKind,
  type Quota,
  type RefsFact,
  type SandboxSummary,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Facts } from "../records/records.ts";
import type { WorkQueue } from "../../../system/work/work-queue.ts";
import type { Deposit, FactDeposits } from "./fact-deposits.ts";

/**
 * A leaky bucket of the changes that could wait. The node is busy above `busy`. The room above that
 * level keeps short pauses from ending the batches.
 */
const BUCKET = { busy: 60, full: 66, leakPerSecond: 3 } as const;
/** Delay that groups the changes of one moment, such as a sandbox's fact and its ref. */
const MOMENT_MS = 2;

export interface FactBatchDeps extends NodeDeps<"clock" | "queues" | "facts"> {
  readonly getDeposits: () => Pick<FactDeposits, "isPossible" | "send">;
  readonly hasOtherMembers: () => boolean;
  /** Undefined if this node does not know the project. */
  readonly findQuota: (project: string) => Quota | undefined;
}

/** The values of one fact that wait for the same batch. */
interface Series {
  readonly published: RefsFact | undefined;
  /** Other nodes turn these states into events. Only STARTING is left out, if RUNNING follows. */
  readonly earlier: (RefsFact | undefined)[];
  latest: RefsFact | undefined;
  /** Number of versions that deposits have taken. */
  deposits: number;
}

type Sandbox = Omit<SandboxSummary, "node_id">;
const readSandbox = (fact: RefsFact | undefined) => fact?.["sandbox"] as Sandbox | undefined;

function listKeys(fact: RefsFact | undefined): string[] {
  const sandbox = readSandbox(fact);
  return sandbox === undefined ? [] : sandboxKeys(sandbox);
}

export class FactBatches {
  /** The node's facts. `put` resolves at once for a fact that waits, and `get` returns that fact. */
  readonly facts: Facts;
  readonly #deps: FactBatchDeps;
  readonly #queue: WorkQueue;
  readonly #waiting = new Map<string, Series>();
  readonly #writing = new Map<string, Series>();
  /** Ids of the waiting facts whose latest value no voter has. */
  readonly #undeposited = new Set<string>();
  #depositTimer: { cancel(): void } | undefined;
  #lastWrite: Promise<unknown> | undefined;
  #level = 0;
  #levelAtMs = 0;
  #isStopped = false;

  constructor(deps: FactBatchDeps) {
    const { facts, queues, hasOtherMembers } = deps;
    this.#deps = deps;
    this.#queue = queues.start({
      name: "fact-batches",
      isDue: () => this.#waiting.size > 0,
      run: () => this.#writeAll(),
    });
    const get = (kind: FactKind, id: string) =>
      kind === "refs" ? this.#get(id) : facts.get(kind, id);
    const put: Facts["put"] = (kind, id, value, options) =>
      kind === "refs" && (hasOtherMembers() || this.#waiting.size + this.#writing.size > 0)
        ? this.#put(id, value as RefsFact | undefined)
        : facts.put(kind, id, value, options);
    // The later version is a deposit. Restating the old value would take the next deposit's version.
    const restate: Facts["restate"] = async (heard) => {
      if (heard.kind === "refs" && this.#waiting.has(heard.id)) await this.#writeAll();
      await facts.restate(heard);
    };
    // The compiler cannot narrow the type of a fact by the value of `kind`.
    this.facts = { ...facts, get: get as Facts["get"], put, restate };
  }

  /** Writes the waiting facts. If that fails, the next start derives them from the rows. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#queue.stop();
    await this.#writeAll().catch(() => undefined);
  }

  /**
   * Writes the waiting facts if one of them is about such an id or name. The members then learn of a
   * sandbox's deletion before they learn of its successor on another node. Never rejects.
   */
  async publishKeys(keys: readonly string[]): Promise<void> {
    const isMeant = ({ latest }: Series) => listKeys(latest).some((key) => keys.includes(key));
    if (this.#waiting.values().some(isMeant)) await this.#writeAll().catch(() => undefined);
  }

  #get(id: string): RefsFact | undefined {
    const series = this.#waiting.get(id) ?? this.#writing.get(id);
    return series === undefined ? this.#deps.facts.get("refs", id) : series.latest;
  }

  async #put(id: string, value: RefsFact | undefined): Promise<void> {
    const before = this.#get(id);
    const series = this.#waiting.get(id) ?? {
      published: before,
      earlier: [],
      latest: value,
      deposits: 0,
    };
    const hasStarted =
      readSandbox(before)?.status === "STARTING" && readSandbox(value)?.status === "RUNNING";
    if (this.#waiting.has(id) && isInventoryId(id) && !hasStarted) series.earlier.push(before);
    series.latest = value;
    this.#waiting.set(id, series);
    this.#undeposited.add(id);
    const sandbox = readSandbox(value);
    const isDecisive = sandbox !== undefined && this.#isDecisive(sandbox);
    const mayWait = isInventoryId(id)
      ? isRoutine(readSandbox(before), sandbox) && this.#fill(1)
      : this.#mayCountWait(series) && this.#fill(0);
    if (!mayWait || this.#isStopped || (isDecisive && !this.#deps.getDeposits().isPossible)) {
      this.#queue.forget();
      return this.#writeAll();
    }
    this.#queue.addAfter(LIMITS.factBatchMs);
    if (isDecisive)
      this.#depositTimer ??= this.#deps.clock.after(MOMENT_MS, () => void this.#deposit());
  }

  /** Reports whether the sandbox decides about a name or a quota while this node is down. */
  #isDecisive({ sandbox_id, name, project }: Sandbox): boolean {
    const quota = project === undefined ? {} : this.#deps.findQuota(project);
    return (
      name !== undefined ||
      nodesOfSandboxId(sandbox_id, [this.#deps.facts.nodeId]).length === 0 ||
      quota === undefined ||
      RESOURCES.some((resource) => findLimit(quota, resource) !== undefined)
    );
  }

  /** Facts that a voter has not confirmed go to all members at once. */
  async #deposit(): Promise<void> {
    const { facts, getDeposits } = this.#deps;
    // A deposit's version must exceed that of a write which is under way.
    while (this.#writing.size > 0) await this.#lastWrite;
    this.#depositTimer = undefined;
    const deposits = [...this.#undeposited].flatMap((id): Deposit | [] => {
      const series = this.#waiting.get(id);
      if (series === undefined) return [];
      const { latest: value } = series;
      const version = facts.getLastVersion("refs", id) + ++series.deposits;
      const keys = readSandbox(value)?.status === "DELETED" ? [] : listKeys(value);
      return { id, version, value, keys };
    });
    this.#undeposited.clear();
    if (deposits.length === 0) return;
    await getDeposits()
      .send(deposits)
      .catch(() => this.#queue.add());
  }

  #mayCountWait({ published, latest }: Series): boolean {
    // A template's first ref keeps the template from being deleted while this node is down.
    if (latest === undefined || published === undefined || published.count === 0) return false;
    // A ref is released after its sandbox's deletion, so a lower count begins no batch.
    return latest.count > published.count || this.#waiting.size > 1;
  }

  /** Adds changes to the bucket. @returns true if the node is busy */
  #fill(changes: number): boolean {
    const nowMs = this.#deps.clock.monotonic();
    const leaked = ((nowMs - this.#levelAtMs) / 1_000) * BUCKET.leakPerSecond;
    this.#level = Math.min(BUCKET.full, Math.max(0, this.#level - leaked) + changes);
    this.#levelAtMs = nowMs;
    return this.#level > BUCKET.busy;
  }

  /** The writes begin together, so that they share one batch of the catalog and one message. */
  async #writeAll(): Promise<void> {
    const all = [...this.#waiting];
    this.#waiting.clear();
    this.#undeposited.clear();
    const writes = all.map(([id, series]) => this.#write(id, series));
    this.#lastWrite = Promise.allSettled([this.#lastWrite, ...writes]).then(() => undefined);
    await Promise.all(writes);
  }

  async #write(id: string, series: Series): Promise<void> {
    const { earlier, latest, deposits } = series;
    this.#writing.set(id, series);
    try {
      // Not flushed: the next start publishes what the rows say.
      await this.#deps.facts.put("refs", id, latest, { sync: false, earlier, skipped: deposits });
    } catch (error) {
      if (this.#writing.get(id) === series && !this.#waiting.has(id)) {
        const published = this.#deps.facts.get("refs", id);
        this.#waiting.set(id, { published, earlier: [], latest, deposits: 0 });
      }
      const next = this.#waiting.get(id);
      if (next !== undefined) next.deposits += deposits;
      this.#queue.addAfter(LIMITS.factBatchMs);
      throw error;
    } finally {
      if (this.#writing.get(id) === series) this.#writing.delete(id);
    }
  }
}

/**
 * Reports whether the change is the start or the deletion of a sandbox that decides nothing about
 * volumes or copies while this node is down.
 */
function isRoutine(before: Sandbox | undefined, sandbox: Sandbox | undefined): boolean {
  if (sandbox === undefined) return false;
  const { sandbox_id, status } = sandbox;
  const isNew = before?.sandbox_id !== sandbox_id || before.status === "STARTING";
  const isStart = isNew && (status === "STARTING" || status === "RUNNING");
  return (
    (isStart || status === "DELETED") &&
    sandbox.needed_volumes === undefined &&
    sandbox.durable !== true &&
    (sandbox.move_count ?? 0) === 0 &&
    sandbox.moved_to === undefined
  );
}
