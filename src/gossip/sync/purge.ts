/**
 * Deletes old tombstones. A node deletes one that it has had for long enough, after every member
 * has said that it has nothing older. A member that is away delays this until it returns or is
 * removed, so that no node can bring deleted data back. One request to each member is enough,
 * because the response stays true. A member would have to get an older version later, from a node
 * that has one. But all members have responded, and no message travels for as long as a tombstone
 * is kept.
 */
import {
  LIMITS,
  errorText,
  isRecordKind,
  type Entry,
  type EntryKind,
  type LocalWrite,
} from "../../domain/index.ts";
import { requestPeer } from "../ports/request.ts";
import type { Deps, PeerId, RequestOptions } from "../ports/ports.ts";
import { decode, encode, settledResponseSchema } from "./messages.ts";

export interface PurgeTimes {
  /** Shortest time to keep a tombstone. */
  readonly ageMs: number;
  readonly roundMs: number;
}

/** Voter side: what its registers have of a record, and how to delete that. */
export interface SettledRegisters {
  /** Reports whether this voter can't bring back anything older than that version. */
  isSettled(kind: EntryKind, id: string, version: number): boolean;
  /** Lists the deletions of that age which the registers have and the catalog lacks. */
  listCopiedDeletions(ageMs: number): readonly Entry[];
  /** Deletes the tombstones from the catalog and the registers, if nothing uses their registers. */
  purge(tombstones: readonly Entry[], times: { quietMs: number; ageMs: number }): Promise<number>;
}

export interface PurgeDeps extends Deps {
  readonly registers: SettledRegisters;
  readonly purge?: PurgeTimes;
}

/** The catalog's latest change at a given time. Earlier changes are at least as old. */
interface Mark {
  readonly at: number;
  readonly sequence: number;
}

const MARKS_ROW = "@marks";
/** Number of marks during the age of a tombstone. */
const MARKS_AN_AGE = 12;
/** Number of tombstones per request. */
const AT_ONCE = 1_000;
/** No proposal is in progress for this long, so older ballots may be forgotten. */
const QUIET_MS = 60 * 60_000;

const toKey = ({ owner, kind, id }: Entry): string => `${kind}\0${id}\0${owner}`;

export class Purge {
  readonly #deps: PurgeDeps;
  readonly #times: PurgeTimes;
  /**
   * Tombstones about which another member has asked, and which are therefore old. If each new member
   * counted their age from its join, it would pass them on to the next new member for ever.
   */
  readonly #oldElsewhere = new Map<string, Entry>();
  #marks: Mark[] = [];
  #loaded = false;
  #purged = 0;
  #timer: { cancel(): void } | undefined;
  #stopped = false;

  constructor(deps: PurgeDeps) {
    this.#deps = deps;
    this.#times = deps.purge ?? {
      ageMs: LIMITS.tombstoneAgeMs,
      roundMs: LIMITS.tombstoneRoundMs,
    };
  }

  start(): void {
    const { clock, random, log } = this.#deps;
    const [byte = 0] = random.bytes(1);
    // Randomised, so that nodes don't all run at the same time.
    this.#timer = clock.after(this.#times.roundMs * (0.75 + byte / 512), () => {
      this.round()
        .catch((error: unknown) => {
          log.debug("tombstones could not be deleted yet", { reason: errorText(error) });
        })
        .finally(() => {
          if (!this.#stopped) this.start();
        });
    });
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
  }

  /** Number of tombstones that were deleted since the start. */
  get purged(): number {
    return this.#purged;
  }

  /** Returns those deletions of which this node can't bring back an older version. */
  settled(keys: readonly (readonly [string, string, string, number])[]): boolean[] {
    const { catalog, registers } = this.#deps;
    return keys.map(([owner, kind, id, version]) => {
      const held = catalog.get(owner, kind as EntryKind, id);
      if (held?.version === version && held.value === undefined)
        this.#oldElsewhere.set(toKey(held), held);
      if (held !== undefined) return held.version >= version;
      return !isRecordKind(kind) || registers.isSettled(kind, id, version);
    });
  }

  /** @returns the number of deleted tombstones */
  async round(): Promise<number> {
    const { catalog, log, registers } = this.#deps;
    await this.#mark();
    await this.#dropFormerCheckpoints();
    const old = await this.#old();
    const { ageMs } = this.#times;
    const times = { ageMs, quietMs: Math.min(ageMs, QUIET_MS) };
    if (old.length === 0) return registers.purge([], times);
    const agreed = await this.#agreed(old);
    const facts = agreed.filter(({ kind }) => !isRecordKind(kind));
    const records = agreed.filter(({ kind }) => isRecordKind(kind));
    await catalog.purge(facts);
    this.#purged += facts.length;
    const goneRecords = await registers.purge(records, times);
    this.#purged += goneRecords;
    const gone = facts.length + goneRecords;
    if (gone > 0) log.debug("deleted old tombstones", { count: gone });
    return gone;
  }

  /** Regularly stores the catalog's latest change with the time, also for after a restart. */
  async #mark(): Promise<void> {
    const { catalog, clock } = this.#deps;
    const table = catalog.table("checkpoint");
    if (!this.#loaded) {
      const known = await table.get(MARKS_ROW);
      this.#marks = Array.isArray(known) ? (known as Mark[]) : [];
      this.#loaded = true;
    }
    const now = clock.now();
    // Ignores marks from the future, which appear when the clock was set back.
    const marks = this.#marks.filter(({ at }) => at <= now);
    const last = marks.at(-1);
    if (last !== undefined && now - last.at < this.#times.ageMs / MARKS_AN_AGE) return;
    marks.push({ at: now, sequence: catalog.sequence() });
    this.#marks = marks.slice(-2 * MARKS_AN_AGE);
    await catalog.merge([], {
      local: [{ table: "checkpoint", key: MARKS_ROW, value: this.#marks }],
      sync: false,
    });
  }

  /** Returns tombstones that are old enough. */
  async #old(): Promise<Entry[]> {
    const { catalog, clock, registers } = this.#deps;
    const before = clock.now() - this.#times.ageMs;
    const mark = this.#marks.filter(({ at }) => at <= before).at(-1);
    const own = mark === undefined ? [] : await catalog.tombstones(mark.sequence, AT_ONCE);
    for (const [key, { owner, kind, id, version }] of this.#oldElsewhere) {
      if (catalog.get(owner, kind, id)?.version !== version) this.#oldElsewhere.delete(key);
    }
    return [
      ...this.#oldElsewhere.values(),
      ...own.filter((entry) => !this.#oldElsewhere.has(toKey(entry))),
      ...registers.listCopiedDeletions(this.#times.ageMs),
    ].slice(0, AT_ONCE);
  }

  /** Deletes this node's positions in the change feeds of former members. */
  async #dropFormerCheckpoints(): Promise<void> {
    const { catalog, members } = this.#deps;
    const local: LocalWrite[] = [];
    for await (const [key] of catalog.table("checkpoint").range()) {
      const isPeer = !key.startsWith("@");
      if (isPeer && members.findNode(key) === undefined) local.push({ table: "checkpoint", key });
    }
    if (local.length > 0) await catalog.merge([], { local, sync: false });
  }

  /** Returns tombstones of which no member has an older version. */
  async #agreed(tombstones: readonly Entry[]): Promise<readonly Entry[]> {
    const { members } = this.#deps;
    const keys = tombstones.map(({ owner, kind, id, version }) => [owner, kind, id, version]);
    const peers = members.others().map((nodeId) => members.findPeer(nodeId));
    const responses = await Promise.all(
      peers.map((peer) => {
        if (peer === undefined) throw new Error("a member's peer id is not known");
        return this.#request(peer, keys, { timeoutMs: 5_000 });
      }),
    );
    // A member that joined meanwhile got no request.
    const requested = new Set(peers);
    if (members.others().some((nodeId) => !requested.has(members.findPeer(nodeId)))) return [];
    return tombstones.filter((_, index) => responses.every((response) => response[index] === true));
  }

  async #request(
    peer: PeerId,
    keys: unknown,
    options: RequestOptions,
  ): Promise<readonly boolean[]> {
    const body = encode({ v: 1, q: "settled", keys });
    const read = (response: Uint8Array) => decode(settledResponseSchema, response).ok;
    return requestPeer(this.#deps.transport, { to: peer, protocol: "feed", body, read }, options);
  }
}
