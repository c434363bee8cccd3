/**
 * Keeps this node's runtime refs. Acquiring one and checking that the snapshot is not being deleted
 * are one atomic step. A ref is released only by its user, or by a runtime that has seen the
 * sandbox gone.
 */
import {
  AppError,
  CLUSTER,
  LIMITS,
  RELEASE_REASONS,
  acquireRows,
  errorText,
  isInventoryId,
  nextGeneration,
  refreshRows,
  releaseRef,
  slices,
  timestampNow,
  type AcquireRefRequest,
  type LocalWrite,
  type ObservedRef,
  type RefsFact,
  type RuntimeRef,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { ActiveRefs, type PackedRefs } from "./active-refs.ts";

/** The whole table, as another thread has read it. */
export interface ReadRefs {
  readonly packed: PackedRefs;
  readonly lastPackedId: number;
  /** Refs that can't be packed, oldest first. */
  readonly others: readonly RuntimeRef[];
}

export interface RuntimeRefDeps extends NodeDeps<
  "clock" | "log" | "catalog" | "records" | "facts"
> {
  readonly nodeIp: string;
}

interface WriteOptions {
  /** Rows to write in the same batch. */
  readonly local?: readonly LocalWrite[];
}

export interface RuntimeRefs {
  /**
   * Acquires a ref, and releases the sandbox's previous ref of the same binding.
   * @throws AppError snapshot_not_found, snapshot_deleting, catalog_degraded
   */
  acquire(
    request: AcquireRefRequest,
    source: RuntimeRef["source"],
    options?: WriteOptions,
  ): Promise<RuntimeRef>;
  /** Returns how many refs were released. It is no error if there are none. */
  releaseBySandbox(sandboxId: string, reason: string, options?: WriteOptions): Promise<number>;
  /** ACTIVE refs, oldest first. */
  active(filter?: { templateId?: string; sandboxId?: string }): readonly RuntimeRef[];
  count(templateId: string): number;
  usedSnapshots(): ReadonlySet<string>;
  /** Takes over what a runtime has seen running. Its other refs are released. */
  refresh(observed: readonly ObservedRef[], source: RuntimeRef["source"]): Promise<void>;
  /** Notes that the runtime could not be queried. Its refs stay, with the message. */
  fail(message: string, source: RuntimeRef["source"]): Promise<void>;
  /** Generation for the sandbox's next rollback. */
  nextGeneration(sandboxId: string): number;
  /**
   * Refuses new refs of the snapshot from now on, also after a restart, and returns the existing
   * ones.
   * @param version version of the DELETING record; the fence ends when a later version has another
   * status
   */
  fence(templateId: string, version?: number): Promise<readonly RuntimeRef[]>;
  /** @param version leaves fences of later versions in place */
  unfence(templateId: string, version?: number): Promise<void>;
}

/** Refs that are changed, and snapshots that are published, in one turn of the event loop. */
const REFS_PER_TURN = 100;
const SNAPSHOTS_PER_TURN = 50;
/** Leaves most of the time to the rest of the start. */
const CORRECTION_PAUSE_MS = 100;
const FENCE = "ref-fence/";

const rowKey = (id: number): string => String(id).padStart(16, "0");

export async function openRuntimeRefs(deps: RuntimeRefDeps, read?: ReadRefs): Promise<RuntimeRefs> {
  const refs = new NodeRefs(deps, read?.packed);
  await refs.load(read);
  return refs;
}

class NodeRefs implements RuntimeRefs {
  readonly #deps: RuntimeRefDeps;
  readonly #active: ActiveRefs;
  /** By source: number of its reports of sandboxes so far. */
  readonly #reports = { driver: 0, runtime: 0 };
  /** Highest generation of each sandbox among its released refs. */
  readonly #generations = new Map<string, number>();
  /**
   * By snapshot id: version of the record that fenced it, or Infinity for a fence that must be
   * lifted.
   */
  readonly #fences = new Map<string, number>();
  /** By snapshot id: time when a ref was last acquired or released since the start. */
  readonly #lastUsed = new Map<string, string>();
  /** Snapshots whose facts are being written. True if their refs have changed meanwhile. */
  readonly #publishing = new Map<string, boolean>();
  /** Released refs that are kept for inspection, oldest first. */
  #released: number[] = [];
  #lastId = 0;

  constructor(deps: RuntimeRefDeps, packed: PackedRefs | undefined) {
    this.#deps = deps;
    this.#active = new ActiveRefs(packed);
  }

  async load(read: ReadRefs | undefined): Promise<void> {
    const { catalog, facts } = this.#deps;
    const take = (json: string): boolean => {
      const id = this.#active.addPacked(json);
      this.#lastId = Math.max(this.#lastId, id);
      return id !== 0;
    };
    this.#lastId = read?.lastPackedId ?? 0;
    const rows = read?.others.map((ref) => [ref.id, ref] as const);
    for await (const [key, row] of rows ?? catalog.table("runtime-ref").range({ take })) {
      const ref = row as RuntimeRef;
      this.#lastId = Math.max(this.#lastId, Number(key));
      this.#sawGeneration(ref);
      if (ref.status === "ACTIVE") this.#active.set(ref);
      else this.#released.push(ref.id);
    }
    for await (const [key, row] of catalog.table("setting").range({ prefix: FENCE })) {
      this.#fences.set(key.slice(FENCE.length), typeof row === "number" ? row : Infinity);
    }
    for (const id of this.#fences.keys()) this.#dropIfOver(id);
    catalog.subscribe(({ kind, id, value }) => {
      if (kind !== "template") return;
      if (this.#fences.has(id)) this.#dropIfOver(id);
      // Without the snapshot its last use does not matter.
      if (value === undefined && facts.get("refs", id) !== undefined) void this.#publish(id);
    });
    // After a crash, the published facts may differ from the disk.
    const published = [...catalog.list("refs", { owner: facts.nodeId })]
      .map(({ id }) => id)
      .filter((id) => !isInventoryId(id));
    void this.#correct(new Set([...published, ...this.#active.snapshots()]));
  }

  /** Publishes the facts that differ from the refs. Each is compared when its turn comes. */
  async #correct(templateIds: Iterable<string>): Promise<void> {
    const { facts, clock } = this.#deps;
    for (const some of slices(templateIds, SNAPSHOTS_PER_TURN)) {
      const wrong = some.filter(
        (id) => JSON.stringify(facts.get("refs", id)) !== JSON.stringify(this.#buildFact(id)),
      );
      await Promise.all(wrong.map((id) => this.#publish(id)));
      if (some.length < SNAPSHOTS_PER_TURN) return;
      await new Promise<void>((resolve) => clock.after(CORRECTION_PAUSE_MS, resolve));
      // The daemon has stopped, or nothing more could be published anyway.
      if (!this.#deps.catalog.health().writable) return;
    }
  }

  async acquire(
    request: AcquireRefRequest,
    source: RuntimeRef["source"],
    options: WriteOptions = {},
  ): Promise<RuntimeRef> {
    this.#assertUsable(request.snapshot_id);
    const active = this.active({ sandboxId: request.sandbox_id });
    const { made, released } = acquireRows(active, request, this.#context(source));
    await this.#write([...released, made], options);
    return made;
  }

  async releaseBySandbox(
    sandboxId: string,
    reason: string,
    options: WriteOptions = {},
  ): Promise<number> {
    const now = this.#now();
    const rows = this.active({ sandboxId }).map((ref) => releaseRef(ref, reason, now));
    await this.#write(rows, options);
    return rows.length;
  }

  active(filter: { templateId?: string; sandboxId?: string } = {}): readonly RuntimeRef[] {
    const { templateId, sandboxId } = filter;
    if (sandboxId === undefined) {
      return templateId === undefined ? this.#active.all() : this.#active.ofSnapshot(templateId);
    }
    return this.#active
      .ofSandbox(sandboxId)
      .filter((ref) => templateId === undefined || ref.snapshot_id === templateId);
  }

  count(templateId: string): number {
    return this.#active.count(templateId);
  }

  usedSnapshots(): ReadonlySet<string> {
    return new Set(this.#active.snapshots());
  }

  async refresh(observed: readonly ObservedRef[], source: RuntimeRef["source"]): Promise<void> {
    const report = ++this.#reports[source];
    const newest = this.#lastId;
    // The report says nothing about a ref that was acquired after it.
    const isLater = (ref: RuntimeRef) => ref.id > newest;
    const sandboxes = Map.groupBy(observed, ({ sandbox_id }) => sandbox_id);
    // The driver's report is only right at this moment, and has no more sandboxes than one host.
    const size = source === "driver" ? Infinity : REFS_PER_TURN;
    let news: RuntimeRef[] = [];
    for (const some of slices(sandboxes, size)) {
      news = this.#changedRows(some, source, isLater);
      if (some.length < size) break;
      await this.#write(news.splice(0));
      await this.#deps.clock.sleep(0);
      if (this.#reports[source] !== report) return;
    }
    const now = this.#now();
    await this.#changeAll(source, report, news, (ref) =>
      isLater(ref) || sandboxes.has(ref.sandbox_id)
        ? undefined
        : releaseRef(ref, RELEASE_REASONS.unobserved, now),
    );
  }

  /** Returns the rows that a part of a report changes. @param reported by sandbox id */
  #changedRows(
    reported: readonly (readonly [string, readonly ObservedRef[]])[],
    source: RuntimeRef["source"],
    isLater: (ref: RuntimeRef) => boolean,
  ): RuntimeRef[] {
    const context = this.#context(source);
    const rows = reported.flatMap(([sandboxId, observed]) => {
      const known = this.#active.ofSandbox(sandboxId);
      // A running sandbox keeps its ref, even if its snapshot is being deleted.
      return known.some(isLater) ? [] : refreshRows(known, observed, context);
    });
    return rows.filter((row) => this.#isNews(row));
  }

  async fail(message: string, source: RuntimeRef["source"]): Promise<void> {
    await this.#changeAll(source, this.#reports[source], [], (ref) =>
      ref.last_error === message ? undefined : { ...ref, last_error: message },
    );
  }

  /**
   * Changes the refs of a source in slices. Stops when a later report supersedes this one.
   * @param first rows to write with the first slice
   */
  async #changeAll(
    source: RuntimeRef["source"],
    report: number,
    first: readonly RuntimeRef[],
    change: (ref: RuntimeRef) => RuntimeRef | undefined,
  ): Promise<void> {
    const all = slices(this.#active.ofSource(source), REFS_PER_TURN);
    for (let rows = first; this.#reports[source] === report; rows = []) {
      const some = all.next().value ?? [];
      await this.#write([...rows, ...some.flatMap((ref) => change(ref) ?? [])]);
      if (some.length < REFS_PER_TURN) return;
      await this.#deps.clock.sleep(0);
    }
  }

  nextGeneration(sandboxId: string): number {
    const active = this.#active.ofSandbox(sandboxId).map((ref) => ref.sandbox_gen);
    return nextGeneration([this.#generations.get(sandboxId) ?? 0, ...active]);
  }

  async fence(templateId: string, version = Infinity): Promise<readonly RuntimeRef[]> {
    const until = Math.max(version, this.#fences.get(templateId) ?? 0);
    // The memory is updated first, so that later requests are refused and earlier refs are seen.
    this.#fences.set(templateId, until);
    const row = until === Infinity ? "lifted" : until;
    await this.#deps.catalog.table("setting").put(`${FENCE}${templateId}`, row);
    return this.active({ templateId });
  }

  async unfence(templateId: string, version = Infinity): Promise<void> {
    if ((this.#fences.get(templateId) ?? Infinity) > version) return;
    if (!this.#fences.delete(templateId)) return;
    await this.#deps.catalog.table("setting").delete(`${FENCE}${templateId}`);
  }

  /**
   * Reports whether the fence holds. It ends when the record has changed since: the snapshot was
   * deleted, or its deletion was cancelled.
   */
  #isFenced(templateId: string): boolean {
    const fence = this.#fences.get(templateId);
    if (fence === undefined) return false;
    const entry = this.#deps.catalog.get(CLUSTER, "template", templateId);
    return entry === undefined || entry.version <= fence || entry.value?.status === "DELETING";
  }

  #dropIfOver(templateId: string): void {
    if (this.#isFenced(templateId)) return;
    this.unfence(templateId).catch((error: unknown) => {
      const reason = errorText(error);
      this.#deps.log.warn("a fence could not be removed", { snapshot_id: templateId, reason });
    });
  }

  #assertUsable(templateId: string): void {
    const record = this.#deps.records.get("template", templateId);
    if (record === undefined) {
      throw new AppError("snapshot_not_found", `there is no snapshot or template ${templateId}`);
    }
    if (record.status === "DELETING" || this.#isFenced(templateId)) {
      throw new AppError("snapshot_deleting", `${templateId} is being deleted`);
    }
  }

  #context(source: RuntimeRef["source"]) {
    const { facts, nodeIp } = this.#deps;
    const nextId = () => ++this.#lastId;
    return { nodeId: facts.nodeId, nodeIp, source, now: this.#now(), nextId };
  }

  #now(): string {
    return timestampNow(this.#deps.clock);
  }

  /** A change of only `last_seen_at` is not written. It is stored with the next other change. */
  #isNews(row: RuntimeRef): boolean {
    const known = this.#active.get(row);
    if (known === undefined || row.status !== "ACTIVE") return true;
    if (known.sandbox_gen !== row.sandbox_gen || known.last_error !== row.last_error) return true;
    this.#active.set(row);
    return false;
  }

  /** Updates the memory before the disk, so that a simultaneous fence sees the ref. */
  async #write(rows: readonly RuntimeRef[], options: WriteOptions = {}): Promise<void> {
    const local = rows.map((row): LocalWrite => ({
      table: "runtime-ref",
      key: rowKey(row.id),
      value: row,
    }));
    const all = [...local, ...this.#forgotten(rows), ...(options.local ?? [])];
    if (all.length === 0) return;
    const before = rows.map((row) => this.#active.get(row));
    for (const row of rows) if (row.status === "ACTIVE") this.#active.set(row);
    const publishAll = (): void => {
      for (const id of new Set(rows.map((row) => row.snapshot_id))) {
        this.#lastUsed.set(id, this.#now());
        void this.#publish(id);
      }
    };
    // Counting a ref too early does no harm, so the fact of a start shares the batch of its rows.
    const isOnlyAdding = rows.every(({ status }) => status === "ACTIVE");
    const written = this.#deps.catalog.merge([], { local: all, sync: true });
    if (isOnlyAdding) publishAll();
    try {
      await written;
    } catch (error) {
      rows.forEach((row, index) => {
        const known = before[index];
        if (known !== undefined) this.#active.set(known);
        else if (row.status === "ACTIVE") this.#unindex(row);
      });
      if (isOnlyAdding) publishAll();
      throw error;
    }
    for (const row of rows) {
      this.#sawGeneration(row);
      if (row.status !== "ACTIVE") this.#unindex(row);
    }
    if (!isOnlyAdding) publishAll();
  }

  /** Deletes the oldest released refs above the number to keep. */
  #forgotten(rows: readonly RuntimeRef[]): LocalWrite[] {
    const released = rows.filter(({ status }) => status === "RELEASED").map(({ id }) => id);
    this.#released.push(...released);
    const gone = this.#released.splice(0, this.#released.length - LIMITS.releasedRefsKept);
    return gone.map((id) => ({ table: "runtime-ref", key: rowKey(id) }));
  }

  #sawGeneration({ sandbox_id, sandbox_gen, status }: RuntimeRef): void {
    if (status === "ACTIVE") return;
    const known = this.#generations.get(sandbox_id) ?? 0;
    if (sandbox_gen > known) this.#generations.set(sandbox_id, sandbox_gen);
  }

  #unindex(ref: RuntimeRef): void {
    this.#active.delete(ref);
    const isDestroyed = ref.release_reason === RELEASE_REASONS.destroyed;
    if (isDestroyed && this.#active.ofSandbox(ref.sandbox_id).length === 0) {
      this.#generations.delete(ref.sandbox_id);
    }
  }

  /**
   * Publishes what other nodes must know before they release the snapshot. Starting a sandbox does
   * not wait for it, because `fence` queries this node directly.
   */
  async #publish(templateId: string): Promise<void> {
    const { facts, log } = this.#deps;
    // The changes during one write share the next.
    if (this.#publishing.has(templateId)) return void this.#publishing.set(templateId, true);
    do {
      this.#publishing.set(templateId, false);
      const value = this.#buildFact(templateId);
      if (value === undefined) this.#lastUsed.delete(templateId);
      try {
        await facts.put("refs", templateId, value, { sync: false });
      } catch (error) {
        log.warn("runtime refs could not be published", { reason: errorText(error) });
      }
    } while (this.#publishing.get(templateId) === true);
    this.#publishing.delete(templateId);
  }

  #buildFact(templateId: string): RefsFact | undefined {
    const { facts, records } = this.#deps;
    const count = this.count(templateId);
    if (count === 0 && records.get("template", templateId) === undefined) return undefined;
    const copies = this.#active.countCopies(templateId);
    const published = facts.get("refs", templateId)?.last_used_at;
    return {
      template_id: templateId,
      count,
      sandboxes: this.#active.firstSandboxes(templateId),
      ...(copies > 0 && { copies }),
      last_used_at: this.#lastUsed.get(templateId) ?? published ?? this.#now(),
    };
  }
}
