/**
 * Voter side of the registers: stores promises and accepted values durably before it responds. It
 * serves one configuration of voters, the newest that it knows, and only once it is active in it
 * (see voters.ts).
 */
import {
  AppError,
  CLUSTER,
  EMPTY_ROW,
  NO_BALLOT,
  RECORD_KINDS,
  SCANNED_PER_TURN,
  acceptStep,
  isRecordKind,
  prepareStep,
  shareEqual,
  slicesInTurns,
  type Catalog,
  type Clock,
  type Entry,
  type LocalWrite,
  type RegisterRow,
  type VoterConfig,
} from "../../domain/index.ts";
import { DumpPages, type DumpPage, type DumpRequest } from "./dumps.ts";
import type { VoteGate } from "./gate.ts";
import type { Incarnations } from "./incarnations.ts";
import type { WireOperation, WireResult } from "./messages.ts";
import {
  fromAccepted,
  fromBallot,
  fromStored,
  dumpKeys,
  merge,
  toAccepted,
  toBallot,
  toStored,
  type Dump,
  type Merged,
  type StoredRow,
} from "./rows.ts";

const VOTERS_ROW = "@voters";
const TAKEN_PER_TURN = 50;

/** Persistent part of the voter's state. */
interface VoterState {
  /** Newest known configuration. Older ones are no longer served. */
  readonly installed: VoterConfig | undefined;
  /** Newest configuration in which this node's registers were complete; 0 if there is none. */
  readonly activeIn: number;
  /**
   * True if this disk is an older copy whose missing data was not read again yet, see recovery.ts.
   */
  readonly restored?: boolean;
  readonly floor?: Floor;
}

/** In this configuration, ballots with a lower counter are refused. */
interface Floor {
  readonly number: number;
  readonly counter: number;
}

const splitKey = (key: string): { kind: string; id: string } => {
  const at = key.indexOf("/");
  return { kind: key.slice(0, at), id: key.slice(at + 1) };
};

export class Acceptor {
  readonly #catalog: Catalog;
  readonly #clock: Pick<Clock, "now" | "monotonic" | "sleep">;
  readonly #gate: Pick<VoteGate, "isOpen">;
  readonly #loadedAt: number;
  /** By row: monotonic time of its last change in this process. */
  readonly #touched = new Map<string, number>();
  #rows = new Map<string, RegisterRow>();
  readonly #underWay = new Set<Promise<unknown>>();
  /** The value that was accepted last, with which a new one shares its equal parts. */
  #latest: unknown;
  #reloading: Promise<void> | undefined;
  /** Called for each accepted value once it is durable. */
  onAccepted: (key: string) => void = () => undefined;
  /** The state on the disk. */
  #state: VoterState = { installed: undefined, activeIn: 0 };
  /** Newest known configuration, which may still be on its way to the disk. */
  #heard: VoterConfig | undefined;
  /** Serializes writes of the state. */
  #writing: Promise<void> = Promise.resolve();
  readonly #pages = new DumpPages();
  readonly #incarnations: Pick<Incarnations, "step">;
  /** True once the disk was found to be an older copy, even before that is written. */
  #isRestored = false;
  #floor: Floor = { number: 0, counter: 0 };

  constructor(
    catalog: Catalog,
    clock: Pick<Clock, "now" | "monotonic" | "sleep">,
    gate: Pick<VoteGate, "isOpen">,
    incarnations: Pick<Incarnations, "step">,
  ) {
    this.#catalog = catalog;
    this.#clock = clock;
    this.#gate = gate;
    this.#incarnations = incarnations;
    this.#loadedAt = clock.monotonic();
  }

  async load(): Promise<void> {
    for await (const [key, value] of this.#catalog.table("register").range()) {
      if (key === VOTERS_ROW) this.#state = value as VoterState;
      else this.#rows.set(key, this.#loaded(key, value as StoredRow));
    }
    this.#heard = this.#state.installed;
    this.#isRestored = this.#state.restored === true;
    this.#floor = this.#state.floor ?? this.#floor;
  }

  /** Reads a row. Its value is mostly the catalog's, and is then held in memory only once. */
  #loaded(key: string, stored: StoredRow): RegisterRow {
    const { kind, id } = splitKey(key);
    if (isRecordKind(kind))
      shareEqual(stored.a, { x: this.#catalog.get(CLUSTER, kind, id)?.value });
    return fromStored(stored);
  }

  get installed(): VoterConfig | undefined {
    return this.#heard;
  }

  /** Reports whether this node serves that configuration. */
  isActive(number: number): boolean {
    return this.#heard?.number === number && this.#state.activeIn === number;
  }

  /** Reports whether this node is active and may vote. */
  isServing(number: number): boolean {
    return this.isActive(number) && this.#gate.isOpen && !this.#isRestored;
  }

  /**
   * Stops serving older configurations: at once, and durably when it resolves. Resolves with true
   * if the configuration was new.
   */
  async install(voters: VoterConfig): Promise<boolean> {
    const isNew = voters.number > (this.#heard?.number ?? 0);
    if (isNew) this.#heard = voters;
    // Writes the state even if the configuration is known, because an earlier write may have
    // failed.
    await this.#write((state) =>
      voters.number > (state.installed?.number ?? 0) ? { ...state, installed: voters } : undefined,
    );
    return isNew;
  }

  /** By dump: registers with a newer version than here whose value was left out. */
  async lacking(dumps: readonly Dump[]): Promise<ReadonlyMap<Dump, readonly string[]>> {
    const lacking = new Map(dumps.map((dump): [Dump, string[]] => [dump, []]));
    for await (const keys of slicesInTurns(this.#clock, dumpKeys(dumps), SCANNED_PER_TURN)) {
      for (const key of keys) {
        const { from } = this.#merged(key, dumps);
        if (from !== undefined) lacking.get(from)?.push(key);
      }
    }
    return lacking;
  }

  /**
   * Takes over what a majority of the previous voters had, and serves `number` from then on.
   * @throws AppError peer_unreachable while a value is missing
   */
  async activate(number: number, dumps: readonly Dump[]): Promise<void> {
    await this.#takeOver(dumps);
    await this.#write((state) =>
      state.installed?.number === number ? { ...state, activeIn: number } : undefined,
    );
  }

  get isRestored(): boolean {
    return this.#isRestored;
  }

  /** Marks this disk as an older copy. Nothing is served until `recover`. */
  async markRestored(): Promise<void> {
    this.#isRestored = true;
    await this.#write((state) => ({ ...state, restored: true }));
  }

  /** Highest counter of a ballot that was promised here. */
  highestCounter(): number {
    let highest = this.#floor.counter;
    for (const { promised } of this.#rows.values()) {
      highest = Math.max(highest, promised.counter);
    }
    return highest;
  }

  /** Refuses ballots below `counter` in `number`. Durable when it resolves. */
  async raiseFloor(number: number, counter: number): Promise<void> {
    const isAbove = (floor: Floor | undefined): boolean =>
      floor !== undefined &&
      (floor.number > number || (floor.number === number && floor.counter >= counter));
    if (!isAbove(this.#floor)) this.#floor = { number, counter };
    await this.#write((state) =>
      isAbove(state.floor) ? undefined : { ...state, floor: { number, counter } },
    );
  }

  /** Takes over the forgotten data like `activate`, and serves `number` again. */
  async recover(number: number, dumps: readonly Dump[], counter: number): Promise<void> {
    await this.#takeOver(dumps);
    await this.raiseFloor(number, counter);
    await this.#write(({ restored: _over, ...state }) =>
      state.installed?.number === number ? { ...state, activeIn: number } : undefined,
    );
    this.#isRestored = this.#state.restored === true;
  }

  /**
   * Writes in parts. An interruption is harmless: registers are independent, a row only moves to a
   * higher ballot, and nothing is served until all are written.
   * @throws AppError peer_unreachable while a value is missing
   */
  async #takeOver(dumps: readonly Dump[]): Promise<void> {
    const differing = await this.#listDiffering(dumps);
    for await (const keys of slicesInTurns(this.#clock, differing, TAKEN_PER_TURN)) {
      await this.#take(keys, dumps);
    }
  }

  /**
   * A voter that stays has almost all rows already. No record can change until it is active again,
   * so it must not spend a turn of a busy event loop, or a flush, on every few equal rows.
   */
  async #listDiffering(dumps: readonly Dump[]): Promise<string[]> {
    const differing: string[] = [];
    for await (const keys of slicesInTurns(this.#clock, dumpKeys(dumps), SCANNED_PER_TURN)) {
      while (this.#reloading !== undefined) await this.#reloading;
      differing.push(...keys.filter((key) => this.#merged(key, dumps).row !== this.#rows.get(key)));
    }
    return differing;
  }

  async #take(keys: readonly string[], dumps: readonly Dump[]): Promise<void> {
    while (this.#reloading !== undefined) await this.#reloading;
    const local: LocalWrite[] = [];
    const taken = new Map<string, RegisterRow>();
    for (const key of keys) {
      const { row, from } = this.#merged(key, dumps);
      if (from !== undefined)
        throw new AppError("peer_unreachable", `the value of ${key} is missing`);
      if (row === this.#rows.get(key)) continue;
      taken.set(key, row);
      local.push({ table: "register", key, value: toStored(row) });
    }
    for (const [key, row] of taken) this.#rows.set(key, row);
    if (local.length > 0) await this.#persist(local);
  }

  #merged(key: string, dumps: readonly Dump[]): Merged {
    return merge(key, { own: this.#rows.get(key), known: this.row(key).accepted }, dumps);
  }

  /**
   * Performs the operations and returns one result for each when all are durable. Returns undefined
   * if this node does not serve the configuration `number`. @throws AppError catalog_degraded
   */
  async perform(
    number: number,
    operations: readonly WireOperation[],
  ): Promise<WireResult[] | undefined> {
    // Another call may cause one more reload meanwhile.
    while (this.#reloading !== undefined) await this.#reloading;
    // After each failed write the whole table is read again.
    const { writable, reason } = this.#catalog.health();
    if (!writable) throw new AppError("catalog_degraded", `this voter cannot write: ${reason}`);
    // Checked after the wait: nothing may change once a newer configuration is known, because no
    // dump would contain it.
    if (!this.isServing(number)) return undefined;
    const changed = new Set<string>();
    const results = operations.map((operation) => this.#step(number, operation, changed));
    const local = [...changed].map((key): LocalWrite => ({
      table: "register",
      key,
      value: toStored(this.row(key)),
    }));
    if (local.length === 0) return results;
    const nowMs = this.#clock.monotonic();
    for (const key of changed) this.#touched.set(key, nowMs);
    const { write, done } = this.#incarnations.step();
    await this.#persist([...local, write]);
    done();
    // The disk was found to be an older copy meanwhile. This response must not count towards a
    // majority.
    if (this.#isRestored) return undefined;
    for (const operation of operations) {
      if (operation.a !== undefined) this.onAccepted(operation.k);
    }
    return results;
  }

  /** Registers whose accepted value is newer than the catalog's. */
  unlearned(): string[] {
    return [...this.#rows.keys()].filter((key) => this.isUnlearned(key));
  }

  isUnlearned(key: string): boolean {
    const row = this.#rows.get(key);
    const { kind, id } = splitKey(key);
    if (row === undefined || !isRecordKind(kind)) return false;
    const held = this.#catalog.get(CLUSTER, kind, id);
    // Nothing has to be learned from a deletion of an unknown record, which may have been purged
    // here.
    if (held === undefined && row.accepted.value === undefined) return false;
    return row.accepted.version > (held?.version ?? 0);
  }

  row(key: string): RegisterRow {
    const row = this.#rows.get(key);
    const { kind, id } = splitKey(key);
    const entry = isRecordKind(kind) ? this.#catalog.get(CLUSTER, kind, id) : undefined;
    if (entry === undefined) return row ?? EMPTY_ROW;
    const { version, value } = entry;
    // A deletion was chosen after the value that was accepted here. Other voters will purge their
    // registers at some time, and this older value must not be found then.
    const isDeleted = value === undefined && version > (row?.accepted.version ?? 0);
    if (row !== undefined && !isDeleted) return row;
    // The value may also stem from the time when the node was not in a cluster. It is in the
    // catalog, and below every ballot.
    const accepted = { ballot: NO_BALLOT, version, ...(value === undefined ? {} : { value }) };
    return { promised: row?.promised ?? NO_BALLOT, accepted };
  }

  /**
   * Returns one page of what this voter had when it stopped serving the configuration before
   * `number`, or undefined if this voter can't vouch for that configuration.
   */
  dump(
    from: string,
    number: number,
    request: DumpRequest,
    isRecovery = false,
  ): DumpPage | undefined {
    const { installed } = this.#state;
    // This voter may already be active in `number`; its rows are then newer, never fewer. Or it was
    // never active in `number` − 1: then it accepted nothing under that and never will, which is a
    // valid response, because an active majority has chosen `number`, and every other majority
    // overlaps with it.
    if (installed?.number !== number || !this.#gate.isOpen) return undefined;
    // A voter that has forgotten data itself may only help others to recover.
    if (this.#isRestored && !isRecovery) return undefined;
    return this.#pages.page(from, number, request, {
      keys: () => this.#allKeys(),
      row: (key) => this.row(key),
    });
  }

  /** Reports whether no older version can be found on this voter. */
  isSettled(key: string, version: number): boolean {
    return (this.#rows.get(key)?.accepted.version ?? version) >= version;
  }

  /**
   * Lists old deletions that only the registers have. A change of the voters copies such rows, also
   * to voters that have purged the tombstone or have never had it.
   */
  listCopiedDeletions(ageMs: number): Entry[] {
    const found: Entry[] = [];
    for (const [key, row] of this.#rows) {
      const { version, value } = row.accepted;
      if (value !== undefined || version === 0 || !this.#isOlder(row, ageMs)) continue;
      const { kind, id } = splitKey(key);
      if (isRecordKind(kind) && this.#catalog.get(CLUSTER, kind, id) === undefined) {
        found.push({ owner: CLUSTER, kind, id, version });
      }
    }
    return found;
  }

  /** Ballots are times in microseconds, so a row keeps its age when a new voter copies it. */
  #isOlder({ promised }: RegisterRow, ageMs: number): boolean {
    return promised.counter < (this.#clock.now() - ageMs) * 1_000;
  }

  /**
   * Deletes final tombstones from the catalog and the registers in one step. A row stays if this
   * process has touched its register within `quietMs`, because the promise would be lost with it
   * and a proposal of an older ballot may still be under way. Empty registers that were not touched
   * for `ageMs` are deleted as well.
   * @returns the number of deleted entries
   * @throws like Catalog.purge
   */
  async purge(
    tombstones: readonly Entry[],
    { quietMs, ageMs }: { quietMs: number; ageMs: number },
  ): Promise<number> {
    while (this.#reloading !== undefined) await this.#reloading;
    const nowMs = this.#clock.monotonic();
    const isQuiet = (key: string, forMs: number) =>
      nowMs - (this.#touched.get(key) ?? this.#loadedAt) > forMs;
    const gone = tombstones.filter(({ kind, id, version }) => {
      const key = `${kind}/${id}`;
      const row = this.#rows.get(key);
      return row === undefined || (row.accepted.version <= version && isQuiet(key, quietMs));
    });
    const empty = [...this.#rows].filter(
      ([key, row]) =>
        row.accepted.version === 0 && isQuiet(key, this.#isOlder(row, ageMs) ? quietMs : ageMs),
    );
    // The memory changes first, so that a value that is accepted during the write gets a new row.
    const keys = [...gone.map(({ kind, id }) => `${kind}/${id}`), ...empty.map(([key]) => key)];
    const dropped = keys.filter((key) => this.#rows.delete(key));
    for (const key of dropped) this.#touched.delete(key);
    const local = dropped.map((key): LocalWrite => ({ table: "register", key }));
    if (gone.length + local.length === 0) return 0;
    await this.#tracked(this.#catalog.purge(gone, { local }));
    return gone.length;
  }

  #allKeys(): string[] {
    const keys = new Set(this.#rows.keys());
    for (const { kind, id } of this.#catalogRecords()) keys.add(`${kind}/${id}`);
    return [...keys].sort();
  }

  *#catalogRecords(): Iterable<{ kind: string; id: string }> {
    for (const kind of RECORD_KINDS) {
      yield* this.#catalog.list(kind, { owner: CLUSTER });
    }
  }

  #step(number: number, operation: WireOperation, changed: Set<string>): WireResult {
    const { k: key, p, a, next } = operation;
    const row = this.row(key);
    const [counter] = a?.b ?? p ?? fromBallot(NO_BALLOT);
    if (this.#floor.number === number && counter < this.#floor.counter) {
      return { ok: false, promised: [this.#floor.counter, ""] };
    }
    if (a !== undefined) {
      const accepted = toAccepted(a);
      this.#latest = shareEqual(accepted.value, row.accepted.value ?? this.#latest);
      const promised = next === undefined ? accepted.ballot : toBallot(next);
      const step = acceptStep(row, accepted, promised, number);
      if (!step.ok) return { ok: false, promised: fromBallot(step.promised) };
      this.#rows.set(key, step.row);
      changed.add(key);
      return { ok: true };
    }
    const step = prepareStep(row, p === undefined ? NO_BALLOT : toBallot(p));
    if (!step.ok) return { ok: false, promised: fromBallot(step.promised) };
    this.#rows.set(key, step.row);
    changed.add(key);
    const { accepted, acceptedIn } = step.row;
    return {
      ok: true,
      accepted: fromAccepted(accepted),
      ...(acceptedIn === undefined ? {} : { in: acceptedIn }),
    };
  }

  /**
   * Writes what the memory already has. @throws errors of the write, after the memory was reloaded
   * from the disk
   */
  #persist(local: readonly LocalWrite[]): Promise<void> {
    const written = this.#catalog.merge([], { local, sync: true });
    return this.#tracked(written);
  }

  async #tracked(written: Promise<unknown>): Promise<void> {
    this.#underWay.add(written);
    try {
      await written;
    } catch (error) {
      this.#reloading ??= this.#reload().finally(() => (this.#reloading = undefined));
      await this.#reloading;
      throw error;
    } finally {
      this.#underWay.delete(written);
    }
  }

  /** Reloads the whole table after a failed write, because the memory is ahead of the disk. */
  async #reload(): Promise<void> {
    await Promise.allSettled(this.#underWay);
    const rows = new Map<string, RegisterRow>();
    for await (const [key, value] of this.#catalog.table("register").range()) {
      if (key !== VOTERS_ROW) rows.set(key, this.#loaded(key, value as StoredRow));
    }
    this.#rows = rows;
  }

  /** Updates the memory only after the write is durable. */
  #write(next: (state: VoterState) => VoterState | undefined): Promise<void> {
    const written = this.#writing.then(async () => {
      const state = next(this.#state);
      if (state === undefined) return;
      await this.#catalog.merge([], {
        local: [{ table: "register", key: VOTERS_ROW, value: state }],
        sync: true,
      });
      this.#state = state;
    });
    this.#writing = written.catch(() => undefined);
    return written;
  }
}
