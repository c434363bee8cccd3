/** Knows since when each tombstone exists. A tombstone has no time of its own. */
import { slicesInTurns, type Entry } from "../../domain/index.ts";
import type { Deps } from "../ports/ports.ts";
import type { WireHeader } from "./messages.ts";

/** The catalog's latest change at a given time. Earlier changes are at least as old. */
interface Mark {
  readonly at: number;
  readonly sequence: number;
}

interface Dated {
  readonly tombstone: Entry;
  /** The call of `update` that has found the tombstone. */
  readonly round: number;
  since: number;
}

const MARKS_ROW = "@marks";
/** Number of marks during the age of a tombstone. */
const MARKS_AN_AGE = 12;
const PER_TURN = 2_000;

export const toHeader = ({ owner, kind, id, version }: Entry): WireHeader => [
  owner,
  kind,
  id,
  version,
];
export const toTombstoneKey = (entry: Entry): string => toHeader(entry).join();

export class TombstoneAges {
  readonly #deps: Pick<Deps, "catalog" | "clock">;
  readonly #keptMs: number;
  #marks: Mark[] | undefined;
  #known = new Map<string, Dated>();
  #round = 0;

  constructor(deps: Pick<Deps, "catalog" | "clock">, keptMs: number) {
    this.#deps = deps;
    this.#keptMs = keptMs;
  }

  get round(): number {
    return this.#round;
  }

  has = (key: string): boolean => this.#known.has(key);
  getRound = (key: string): number => this.#known.get(key)?.round ?? Infinity;

  listAfter(round: number): Entry[] {
    return [...this.#known.values()]
      .filter((dated) => dated.round > round)
      .map((dated) => dated.tombstone);
  }

  /** Returns a lower bound of the tombstone's age. */
  getMs(header: WireHeader): number {
    const now = this.#deps.clock.now();
    return Math.max(0, Math.floor(now - (this.#known.get(header.join())?.since ?? now)));
  }

  /** Notes that the tombstone existed at that time. */
  note(tombstone: Entry, at: number): Dated {
    const key = toTombstoneKey(tombstone);
    const dated = this.#known.get(key) ?? { tombstone, round: this.#round, since: at };
    dated.since = Math.min(at, dated.since);
    this.#known.set(key, dated);
    return dated;
  }

  /** Dates the new tombstones, and forgets those that are gone. @returns all tombstones */
  async update(): Promise<Entry[]> {
    const { catalog, clock } = this.#deps;
    this.#round++;
    await this.#mark((this.#marks ??= await this.#load()));
    const tombstones = await catalog.tombstones(Infinity, Infinity);
    const now = clock.now();
    const known = new Map<string, Dated>();
    for await (const some of slicesInTurns(clock, tombstones, PER_TURN)) {
      for (const entry of some) known.set(toTombstoneKey(entry), this.note(entry, now));
    }
    this.#known = known;
    return tombstones;
  }

  async #load(): Promise<Mark[]> {
    const { catalog, clock } = this.#deps;
    const known = await catalog.table("checkpoint").get(MARKS_ROW);
    const marks = Array.isArray(known) ? (known as Mark[]) : [];
    for (const { at, sequence } of marks) {
      const tombstones = await catalog.tombstones(sequence, Infinity);
      for await (const some of slicesInTurns(clock, tombstones, PER_TURN))
        for (const tombstone of some) this.note(tombstone, at);
    }
    return marks;
  }

  /** Regularly stores the catalog's latest change with the time, for after a restart. */
  async #mark(known: readonly Mark[]): Promise<void> {
    const { catalog, clock } = this.#deps;
    const now = clock.now();
    // Ignores marks from the future, which appear when the clock was set back.
    const marks = known.filter(({ at }) => at <= now);
    const last = marks.at(-1);
    if (last !== undefined && now - last.at < this.#keptMs / MARKS_AN_AGE) return;
    marks.push({ at: now, sequence: catalog.sequence() });
    this.#marks = marks.slice(-2 * MARKS_AN_AGE);
    await catalog.merge([], {
      local: [{ table: "checkpoint", key: MARKS_ROW, value: this.#marks }],
      sync: false,
    });
  }
}
