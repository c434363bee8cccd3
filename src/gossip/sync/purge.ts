/**
 * Deletes old tombstones. A node deletes one that it has had for long enough, after every member
 * has said that it has nothing older. A member that has gone down without the tombstone delays this
 * until it returns, is removed or is suspended, so that no node can bring deleted data back.
 * docs/internals/consistency.md has the argument.
 */
import {
  AppError,
  CLUSTER,
  CONFIG_ID,
  LIMITS,
  errorText,
  isRecordKind,
  slices,
  slicesInTurns,
  type Entry,
  type EntryKind,
  type LocalWrite,
} from "../../domain/index.ts";
import { pickOne } from "../ports/pick.ts";
import { requestPeer } from "../ports/request.ts";
import type { Deps, Liveness } from "../ports/ports.ts";
import {
  decode,
  encode,
  settledResponseSchema,
  type SettledRequest,
  type SettledResponse,
} from "./messages.ts";
import { TombstoneAges, toHeader, toTombstoneKey } from "./tombstone-ages.ts";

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
  readonly liveness: Pick<Liveness, "isUp">;
  readonly purge?: PurgeTimes;
}

/** Which of this node's tombstones another member has on its disk. */
interface Receipt {
  /** The member was asked about the tombstones that this node has found up to this round. */
  readonly round: number;
  readonly lacking: ReadonlySet<string>;
}

const FLUSH_ROW = "@flushed";
/** In ages of a tombstone. A member that is away for longer is suspended. */
const FINAL_KEPT = 2;
const REQUEST_MS = 5_000;
/** Number of tombstones per request. */
const AT_ONCE = 1_000;
/** No proposal is in progress for this long, so older ballots may be forgotten. */
const QUIET_MS = 60 * 60_000;

export class Purge {
  readonly #deps: PurgeDeps;
  readonly #times: PurgeTimes;
  readonly #ages: TombstoneAges;
  /** By `#identify`. */
  #receipts = new Map<string, Receipt>();
  /**
   * Deletions that all members have confirmed, with the monotonic time of that news. A node that is
   * late gets no receipts for a tombstone which the others have purged, and would otherwise keep it
   * for as long as some member is down.
   */
  readonly #final = new Map<string, number>();
  #purged = 0;
  #timer: { cancel(): void } | undefined;
  #stopped = false;

  constructor(deps: PurgeDeps) {
    this.#deps = deps;
    this.#times = deps.purge ?? {
      ageMs: LIMITS.tombstoneAgeMs,
      roundMs: LIMITS.tombstoneRoundMs,
    };
    this.#ages = new TombstoneAges(deps, this.#times.ageMs);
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

  /** Says of which deletions this node, or the member `target`, can't bring back an older version. */
  async respond({ keys, target }: SettledRequest): Promise<SettledResponse> {
    const { catalog, registers, clock } = this.#deps;
    // The response names its target, because a requester that is not upgraded checks that.
    if (target !== undefined) return { ...(await this.#send(target, { keys })), target };
    const held = keys.map(
      ([owner, kind, id]) => catalog.get(owner, kind as EntryKind, id)?.version,
    );
    const ok = keys.map(([, kind, id, version], index) => {
      const own = held[index];
      return own !== undefined
        ? own >= version
        : !isRecordKind(kind) || registers.isSettled(kind, id, version);
    });
    const ages = keys.map((key, index) =>
      (held[index] ?? 0) >= key[3] ? this.#ages.getMs(key) : null,
    );
    // Entries of other nodes are written without a flush, and the response must outlast a crash.
    await catalog.merge([], {
      local: [{ table: "checkpoint", key: FLUSH_ROW, value: clock.now() }],
      sync: true,
    });
    return { ok, ages, final: keys.map((key) => this.#final.has(key.join())) };
  }

  /** @returns the number of deleted tombstones */
  async round(): Promise<number> {
    const { catalog, clock, log, registers } = this.#deps;
    const { ageMs } = this.#times;
    const times = { ageMs, quietMs: Math.min(ageMs, QUIET_MS) };
    for (const [key, atMs] of this.#final)
      if (clock.monotonic() - atMs > FINAL_KEPT * ageMs) this.#final.delete(key);
    await this.#dropFormerCheckpoints();
    const tombstones = await this.#ages.update();
    await this.#collectReceipts();
    const old = [...registers.listCopiedDeletions(ageMs)];
    for await (const some of slicesInTurns(clock, tombstones, AT_ONCE))
      old.push(...some.filter((entry) => this.#ages.getMs(toHeader(entry)) >= ageMs));
    if (old.length === 0) return registers.purge([], times);
    const before = this.#purged;
    for (const some of slices(old, AT_ONCE)) {
      const agreed = await this.#agreed(some);
      const facts = agreed.filter(({ kind }) => !isRecordKind(kind));
      const records = agreed.filter(({ kind }) => isRecordKind(kind));
      await catalog.purge(facts);
      this.#purged += facts.length;
      const goneRecords = await registers.purge(records, times);
      this.#purged += goneRecords;
    }
    const gone = this.#purged - before;
    if (gone > 0) log.debug("deleted old tombstones", { count: gone });
    return gone;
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

  /** Lists the other members, without the suspended ones, which all members refuse. */
  #listAsked(): readonly string[] {
    const { members } = this.#deps;
    const { members: all = {} } = members.config() ?? {};
    return members.others().filter((nodeId) => all[nodeId]?.suspended_at === undefined);
  }

  /** A member that has joined again has a new catalog. */
  #identify = (nodeId: string): string => {
    const { members } = this.#deps;
    const { members: all = {} } = members.config() ?? {};
    return [members.findPeer(nodeId), all[nodeId]?.joined_at].join();
  };

  /**
   * Asks about each tombstone while it is new, because in a large cluster some member is always down.
   * The responses also give a new node the tombstones' ages. Otherwise hosts that replace each other
   * would pass their tombstones on for ever.
   */
  async #collectReceipts(): Promise<void> {
    const { liveness, clock, log } = this.#deps;
    const receipts = new Map<string, Receipt>();
    for (const nodeId of this.#listAsked()) {
      const identity = this.#identify(nodeId);
      const known = this.#receipts.get(identity) ?? { round: 0, lacking: new Set<string>() };
      receipts.set(identity, known);
      if (!liveness.isUp(nodeId) || this.#stopped) continue;
      const lacking = new Set([...known.lacking].filter((key) => this.#ages.has(key)));
      try {
        for (const some of slices(this.#ages.listAfter(known.round), AT_ONCE)) {
          const { ages } = await this.#ask(nodeId, some);
          for (const [index, tombstone] of some.entries()) {
            const ageMs = ages[index];
            if (typeof ageMs === "number") this.#ages.note(tombstone, clock.now() - ageMs);
            else lacking.add(toTombstoneKey(tombstone));
          }
        }
        receipts.set(identity, { round: this.#ages.round, lacking });
      } catch (error) {
        log.debug("a member has not confirmed the new tombstones", {
          node: nodeId,
          reason: errorText(error),
        });
      }
    }
    this.#receipts = receipts;
  }

  /** Returns tombstones of which no member has an older version. */
  async #agreed(tombstones: readonly Entry[]): Promise<readonly Entry[]> {
    const asked = new Set(this.#listAsked().map(this.#identify));
    const responses = await Promise.all(
      this.#listAsked().map((nodeId) => this.#confirm(nodeId, tombstones)),
    );
    // A member that joined meanwhile got no request.
    if (this.#listAsked().some((nodeId) => !asked.has(this.#identify(nodeId)))) return [];
    this.#noteFinal(
      tombstones.filter((_, index) => responses.every((response) => response[index] === true)),
    );
    // No member accepts the facts of a former member, so none of them can return.
    const isOfFormerMember = ({ kind, owner }: Entry) =>
      !isRecordKind(kind) && !this.#deps.members.has(owner);
    return tombstones.filter(
      (tombstone) => this.#final.has(toTombstoneKey(tombstone)) || isOfFormerMember(tombstone),
    );
  }

  #noteFinal(tombstones: readonly Entry[]): void {
    for (const tombstone of tombstones)
      this.#final.set(toTombstoneKey(tombstone), this.#deps.clock.monotonic());
  }

  async #confirm(nodeId: string, tombstones: readonly Entry[]): Promise<readonly boolean[]> {
    const { catalog, liveness } = this.#deps;
    if (!liveness.isUp(nodeId)) {
      const { round = 0, lacking } = this.#receipts.get(this.#identify(nodeId)) ?? {};
      return tombstones
        .map(toTombstoneKey)
        .map((key) => this.#ages.getRound(key) <= round && lacking?.has(key) === false);
    }
    // A member with an older configuration may still listen to a suspended or removed node.
    const config = catalog.get(CLUSTER, "cluster", CONFIG_ID);
    const { ok, final } = await this.#ask(nodeId, config ? [...tombstones, config] : tombstones);
    this.#noteFinal(tombstones.filter((_, index) => final[index]));
    return ok[tombstones.length] === false ? [] : ok;
  }

  /** The link to the member may be broken, so a third member passes a failed request on. */
  async #ask(target: string, entries: readonly Entry[]): Promise<SettledResponse> {
    const { members, liveness, random } = this.#deps;
    const keys = entries.map(toHeader);
    try {
      return await this.#send(target, { keys });
    } catch (error) {
      const third = pickOne(
        random,
        members.others().filter((other) => other !== target && liveness.isUp(other)),
      );
      if (third === undefined) throw error;
      return this.#send(third, { keys, target });
    }
  }

  async #send(nodeId: string, request: SettledRequest): Promise<SettledResponse> {
    const { members, transport } = this.#deps;
    const to = members.findPeer(nodeId);
    if (to === undefined) throw new AppError("peer_unreachable", `${nodeId} is not a member`);
    const body = encode({ v: 1, q: "settled", ...request });
    const read = (response: Uint8Array) => decode(settledResponseSchema, response);
    return requestPeer(transport, { to, protocol: "feed", body, read }, { timeoutMs: REQUEST_MS });
  }
}
