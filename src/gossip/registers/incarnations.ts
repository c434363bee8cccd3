/**
 * Detects whether a voter's disk was restored from an older copy. Each start of a voter begins an
 * *incarnation*: a random id and a number. The number rises with each batch of promises, as part of
 * that batch, and continues to rise in later incarnations. So everything that a voter reports about
 * its incarnation is on its disk, and later promises have higher numbers. The other voters remember
 * what was reported to them. A disk is an older copy if another voter remembers an incarnation that
 * the disk does not know, or a higher number of an incarnation. Nothing else looks like that: what
 * a power failure destroys was never reported, an incarnation that was written but not reported is
 * unknown only to others, and a voter that has lost its memory reports nothing.
 */
import type { Catalog, Clock, LocalWrite } from "../../domain/index.ts";
import type { PeerId } from "../ports/ports.ts";

export type Incarnation = [id: string, number: number];

const TABLE = "setting";
const OWN_ROW = "voter.lives";
const HEARD_ROW = "voter.heard";
/**
 * Number of this node's incarnations to keep. Earlier ones count as known up to the number of the
 * oldest one kept.
 */
const OWN_KEPT = 16;
/**
 * Number of incarnations to keep for each other voter: the highest, because those of a copy are
 * lower than what it lost.
 */
const HEARD_KEPT = 4;
const PEERS_KEPT = 32;
const SAVE_MS = 1_000;
/** Exceeds any number of a lost incarnation that may have been reported. */
const LEAP = 2 ** 20;

export interface IncarnationStep {
  readonly write: LocalWrite;
  /** Call this once the number is on the disk. */
  readonly done: () => void;
}

export class Incarnations {
  readonly #catalog: Catalog;
  readonly #clock: Clock;
  readonly #id: string;
  /** The current incarnation is last. Numbers never fall. */
  #own: Incarnation[] = [["", 0]];
  /** Number of the current incarnation that is on the disk; 0 if there is none. */
  #durable = 0;
  #heard = new Map<PeerId, readonly Incarnation[]>();
  #saving: { cancel(): void } | undefined;

  /** @param id unique id of this incarnation */
  constructor(catalog: Catalog, clock: Clock, id: string) {
    this.#catalog = catalog;
    this.#clock = clock;
    this.#id = id;
  }

  async load(): Promise<void> {
    const table = this.#catalog.table(TABLE);
    const own = ((await table.get(OWN_ROW)) ?? this.#own) as Incarnation[];
    const present: Incarnation = [this.#id, own.at(-1)?.[1] ?? 0];
    this.#own = [...own, present].slice(-OWN_KEPT);
    this.#heard = new Map(((await table.get(HEARD_ROW)) ?? []) as [PeerId, Incarnation[]][]);
  }

  /**
   * The current incarnation as far as it may be reported. Undefined before any of it is durable.
   */
  get present(): Incarnation | undefined {
    return this.#durable === 0 ? undefined : [this.#id, this.#durable];
  }

  /** Returns a higher number for a batch that is about to be written. */
  step(): IncarnationStep {
    const number = (this.#own.at(-1)?.[1] ?? 0) + 1;
    this.#own = [...this.#own.slice(0, -1), [this.#id, number]];
    return {
      write: { table: TABLE, key: OWN_ROW, value: this.#own },
      done: () => (this.#durable = Math.max(this.#durable, number)),
    };
  }

  /** @throws errors of the write */
  async advance(): Promise<void> {
    const { write, done } = this.step();
    await this.#catalog.merge([], { local: [write], sync: true });
    done();
  }

  /**
   * Returns the incarnations of this node that another voter remembers and this disk does not know.
   */
  forgotten(remembered: readonly Incarnation[]): readonly Incarnation[] {
    const [, oldest] = this.#own[0] as Incarnation;
    return remembered.filter(([id, number]) => {
      const known = this.#own.find(([own]) => own === id);
      return number > (known?.[1] ?? oldest);
    });
  }

  /** Takes over these incarnations, and raises the current incarnation above them. */
  async adopt(incarnations: readonly Incarnation[]): Promise<void> {
    const ids = new Set(incarnations.map(([id]) => id));
    const others = this.#own.slice(0, -1).filter(([id]) => !ids.has(id));
    const highest = Math.max(
      this.#own.at(-1)?.[1] ?? 0,
      ...incarnations.map(([, number]) => number),
    );
    const all = [...others, ...[...ids].map((id): Incarnation => [id, highest + LEAP])];
    this.#own = [...all, [this.#id, highest + LEAP]];
    await this.advance();
  }

  /** Remembers what another voter reports about its incarnation. */
  hear(peer: PeerId, incarnation: Incarnation | undefined): void {
    if (incarnation === undefined) return;
    const [id, number] = incarnation;
    const known = this.#heard.get(peer) ?? [];
    if (known.some(([known, before]) => known === id && before >= number)) return;
    const incarnations = [...known.filter(([known]) => known !== id), incarnation];
    this.#heard.delete(peer);
    this.#heard.set(peer, incarnations.sort(([, a], [, b]) => b - a).slice(0, HEARD_KEPT));
    const [first] = this.#heard.keys();
    if (this.#heard.size > PEERS_KEPT && first !== undefined) this.#heard.delete(first);
    this.#saving ??= this.#clock.after(SAVE_MS, () => void this.save().catch(() => undefined));
  }

  /** Returns what this node remembers about another voter. */
  heardFrom(peer: PeerId): readonly Incarnation[] {
    return this.#heard.get(peer) ?? [];
  }

  /** Writes what was heard since the last call. @throws errors of the write */
  async save(): Promise<void> {
    if (this.#saving === undefined) return;
    this.#saving.cancel();
    this.#saving = undefined;
    const write = { table: TABLE, key: HEARD_ROW, value: [...this.#heard] } as const;
    await this.#catalog.merge([], { local: [write], sync: true });
  }
}
