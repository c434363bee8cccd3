/**
 * The change feed, by which all catalogs converge. A node compares state hashes with a peer. If
 * they differ, it fetches the headers of the peer's changes since the last time, requests the
 * values that it lacks, and remembers its position once they are merged.
 */
import type { z } from "zod";
import {
  AppError,
  backoffMs,
  ENTRY_SCHEMAS,
  slices,
  isRecordKind,
  supersedes,
  type EntryKind,
} from "../../domain/index.ts";
import { requestPeer } from "../ports/request.ts";
import { Counts } from "../ports/counts.ts";
import type { Deps, PeerId, RequestOptions, StateMark } from "../ports/ports.ts";
import type { Intake } from "./intake.ts";
import type { Lags } from "./lags.ts";
import {
  decode,
  encode,
  headersResponseSchema,
  feedRequestSchema,
  stateResponseSchema,
  toWire,
  valuesResponseSchema,
  type FeedRequest,
  type SettledRequest,
  type SettledResponse,
  type WireEntry,
  type WireHeader,
} from "./messages.ts";
import type { Trail } from "./trail.ts";
import { PeerVersions, type Difference } from "./peer-versions.ts";

const PAGE_HEADERS = 1_000;
/** All values of a response are checked and stored in one turn of the event loop. */
const PAGE_KEYS = 100;
/** A new member's first entries compile the code that checks them, so fewer fit into a turn. */
const COLD = { entries: 500, perTurn: 5 };
const PAGE_CHARACTERS = 100 * 1024;
const FEED_ROW = "@feed";
/**
 * After this many comparisons in a row that found a difference but nothing to fetch, everything is
 * compared.
 */
const FRUITLESS = 2;
/** Limit for the growth of the pause between comparisons that find nothing to fetch. */
const MAX_PAUSE_FACTOR = 16;
/** Two catalogs that differ for this long lack more than messages in transit. */
const UNAGREED_MS = 30_000;

interface Checkpoint {
  readonly feed: string;
  readonly seq: number;
}

export interface Comparison {
  /** Undefined if one catalog changed meanwhile, so that a difference means nothing. */
  readonly inSync: boolean | undefined;
  readonly pulled: number;
}

const isHeld = (kind: string): kind is EntryKind => HELD_KINDS.has(kind);
const HELD_KINDS: ReadonlySet<string> = new Set(Object.keys(ENTRY_SCHEMAS));

export interface FeedListener {
  /** Called when a peer says that it has something that this node lacks. */
  onPoke(peer: PeerId): void;
  /** Called when a peer has sent the hash of this catalog's present or recent state. */
  onAgreement(peer: PeerId): void;
  /** Returns those deletions that this node can't undo. */
  settled(request: SettledRequest): Promise<SettledResponse>;
}

export interface FeedDeps extends Deps {
  readonly intake: Intake;
  readonly trail: Trail;
  readonly lags: Lags;
}

export class Feed {
  readonly #deps: FeedDeps;
  readonly #intake: Intake;
  readonly #trail: Trail;
  readonly #running = new Map<PeerId, Promise<Comparison>>();
  readonly #fruitless = new Map<PeerId, number>();
  /** By peer: monotonic time of the last agreement, or of the first comparison. */
  readonly #agreedAtMs = new Map<PeerId, number>();
  readonly #comparisons = new Counts();
  readonly #differences = new Map<PeerId, Difference>();
  /**
   * Runs one exchange at a time. After an absence, the same changes would otherwise be requested
   * from every member.
   */
  #turn: Promise<unknown> = Promise.resolve();
  #exchanges = 0;
  #checked = 0;
  #isCatchingUp = false;
  readonly #listener: FeedListener;
  #feedId: Promise<string> | undefined;
  #feedName: string | undefined;
  /** By peer: its last checkpoint, if that is stored. Mostly nothing has changed. */
  readonly #storedCheckpoints = new Map<PeerId, Checkpoint>();

  constructor(deps: FeedDeps, listener: FeedListener) {
    this.#deps = deps;
    this.#intake = deps.intake;
    this.#trail = deps.trail;
    this.#listener = listener;
    deps.transport.handle("feed", async (from, body) => {
      return encode(await this.#respond(from, decode(feedRequestSchema, body)));
    });
  }

  /** True from the first to the last part of changes that are too many to merge at once. */
  get isCatchingUp(): boolean {
    return this.#isCatchingUp;
  }

  /** Result of the last full comparison, or undefined if none was needed. */
  difference(peer: PeerId): Difference | undefined {
    return this.#differences.get(peer);
  }

  /** Number of comparisons that this node began, by result. */
  comparisons(): Readonly<Record<string, number>> {
    return this.#comparisons.all();
  }

  /** This catalog's present state. Undefined until the feed's id was read. */
  mark(): StateMark | undefined {
    const { catalog, clock } = this.#deps;
    if (this.#feedName === undefined) {
      this.#ownFeed().catch(() => undefined);
      return undefined;
    }
    const now = clock.now();
    return { h: catalog.stateHash(), feed: this.#feedName, seq: catalog.sequence(), now };
  }

  /** Processes a peer's recent state. @returns true if this catalog has the same state */
  heard(peer: PeerId, { h, feed, seq }: StateMark): boolean {
    if (h !== this.#deps.catalog.stateHash()) return false;
    this.#comparisons.add("in_sync");
    this.settle(peer);
    const reported = this.#storedCheckpoints.get(peer);
    if (reported?.feed === feed && reported.seq === seq) return true;
    this.#advance(peer, { feed, seq }).then(
      () => this.#storedCheckpoints.set(peer, { feed, seq }),
      (error: unknown) => {
        this.#deps.log.debug("a checkpoint was not stored", { peer, err: error });
      },
    );
    return true;
  }

  /** Returns the pause before the next comparison, which is at least `firstMs`. */
  pauseMs(peer: PeerId, firstMs: number): number {
    const fruitless = Math.max(0, (this.#fruitless.get(peer) ?? 0) - FRUITLESS);
    return backoffMs({ firstMs, maxMs: firstMs * MAX_PAUSE_FACTOR }, fruitless + 1);
  }

  /** Makes lasting differences be compared soon, because refused entries may be accepted now. */
  forgetFruitless(): void {
    this.#fruitless.clear();
  }

  /** Like `compare`, but never joins a comparison in progress. @throws like `compare` */
  async compareAnew(peer: PeerId, options: RequestOptions): Promise<Comparison> {
    await this.#running.get(peer)?.catch(() => undefined);
    return this.compare(peer, options);
  }

  /**
   * Runs one comparison per peer at a time. @throws AppError peer_unreachable, wire_invalid,
   * catalog_degraded
   */
  compare(peer: PeerId, options: RequestOptions): Promise<Comparison> {
    const running = this.#running.get(peer);
    if (running !== undefined) return running;
    const work = this.#counted(this.#compare(peer, options)).finally(() =>
      this.#running.delete(peer),
    );
    this.#running.set(peer, work);
    return work;
  }

  async #counted(comparison: Promise<Comparison>): Promise<Comparison> {
    try {
      const result = await comparison;
      const { inSync } = result;
      this.#comparisons.add(inSync === undefined ? "moving" : inSync ? "in_sync" : "differs");
      return result;
    } catch (error) {
      this.#comparisons.add("failed");
      throw error;
    }
  }

  async #compare(peer: PeerId, options: RequestOptions): Promise<Comparison> {
    const atMs = this.#deps.clock.monotonic();
    if (!this.#agreedAtMs.has(peer)) this.#agreedAtMs.set(peer, atMs);
    const reported = await this.#requestState(peer, options);
    if (await this.#isReached(peer, reported, atMs)) return { inSync: true, pulled: 0 };
    const hasToWait = this.#exchanges++ > 0;
    const turn = this.#turn.then(async () => {
      if (!hasToWait) return this.#exchange(peer, reported, options);
      // Earlier exchanges may have fetched everything meanwhile.
      const againMs = this.#deps.clock.monotonic();
      const now = await this.#requestState(peer, options);
      if (await this.#isReached(peer, now, againMs)) return { inSync: true, pulled: 0 };
      return this.#exchange(peer, now, options);
    });
    this.#turn = turn.catch(() => undefined).finally(() => this.#exchanges--);
    return turn;
  }

  /**
   * Reports whether this catalog has had the peer's state since the request. Nothing is missing
   * then.
   */
  async #isReached(peer: PeerId, { h, feed, seq }: StateMark, sinceMs: number): Promise<boolean> {
    if (!this.#trail.had(h, sinceMs)) return false;
    this.settle(peer);
    await this.#advance(peer, { feed, seq });
    return true;
  }

  async #exchange(peer: PeerId, before: StateMark, options: RequestOptions): Promise<Comparison> {
    const { catalog, clock } = this.#deps;
    const beganMs = clock.monotonic();
    const sequence = catalog.sequence();
    const known = (await catalog.table("checkpoint").get(peer)) as Checkpoint | undefined;
    const fruitless = this.#fruitless.get(peer) ?? 0;
    // A lasting difference is only compared in full at the 2nd, 4th, 8th … time.
    const isLasting = fruitless >= FRUITLESS && Number.isInteger(Math.log2(fruitless));
    const seq = isLasting || known?.feed !== before.feed ? 0 : known.seq;
    const seen = isLasting ? new PeerVersions(catalog) : undefined;
    const pulled = await this.#pull(peer, { feed: before.feed, seq }, seen, options);
    const after = await this.#requestState(peer, options);
    if (this.#trail.had(after.h, beganMs)) {
      this.settle(peer);
      return { inSync: true, pulled };
    }
    const isMoving = after.h !== before.h || catalog.sequence() - sequence !== pulled;
    const unagreedMs = clock.monotonic() - (this.#agreedAtMs.get(peer) ?? beganMs);
    if (pulled > 0) this.#fruitless.set(peer, 0);
    else if (!isMoving || unagreedMs > UNAGREED_MS) this.#fruitless.set(peer, fruitless + 1);
    if (seen !== undefined) await this.#noteDifferences(peer, seen);
    if (isMoving) return { inSync: undefined, pulled };
    // This node has everything of the peer now, so the peer lacks something.
    await this.poke(peer, options);
    return { inSync: false, pulled };
  }

  /** Tells a peer to fetch this catalog's changes. @throws AppError peer_unreachable */
  async poke(peer: PeerId, options: RequestOptions): Promise<void> {
    await this.#deps.transport.request(peer, "feed", encode({ v: 1, q: "pull" }), options);
  }

  /** Notes that both had the same state a moment ago. */
  settle(peer: PeerId): void {
    if (this.#exchanges === 0) this.#isCatchingUp = false;
    this.#agreedAtMs.set(peer, this.#deps.clock.monotonic());
    this.#fruitless.delete(peer);
    this.#differences.delete(peer);
  }

  /** @param seen gets the version of each entry that the peer names */
  async #pull(
    peer: PeerId,
    { feed, seq }: Checkpoint,
    seen: PeerVersions | undefined,
    options: RequestOptions,
  ): Promise<number> {
    let pulled = 0;
    for (let at = seq; ;) {
      const request = { v: 1, q: "headers", since: at } as const;
      const page = await this.#request(peer, request, headersResponseSchema, options);
      for (const [o, k, i, n] of page.headers) if (isHeld(k)) seen?.add(o, k, i, n);
      const wanted = page.headers.filter((header) => this.#wants(header));
      this.#isCatchingUp ||= wanted.length > (page.more ? 0 : PAGE_KEYS);
      for (let first = 0; first < wanted.length; first += PAGE_KEYS) {
        pulled += await this.#pullValues(peer, wanted.slice(first, first + PAGE_KEYS), options);
      }
      // Only after the merge, so that the page is fetched again after a crash.
      await this.#advance(peer, { feed, seq: page.seq });
      if (!page.more) break;
      if (page.seq <= at) throw new AppError("wire_invalid", "a peer's feed does not advance");
      at = page.seq;
      // Gives other tasks a turn.
      await this.#deps.clock.sleep(0);
    }
    this.#isCatchingUp = false;
    return pulled;
  }

  async #pullValues(
    peer: PeerId,
    headers: readonly WireHeader[],
    options: RequestOptions,
  ): Promise<number> {
    let pulled = 0;
    let left = headers.map(([o, k, i]): [string, string, string] => [o, k, i]);
    while (left.length > 0) {
      const request = { v: 1, q: "values", keys: left } as const;
      const { e } = await this.#request(peer, request, valuesResponseSchema, options);
      const requested = new Set(left.map(([o, k, i]) => `${k}\0${i}\0${o}`));
      // Ignores entries that were not requested, so that a response can't prolong this loop.
      const usable = e.filter(({ o, k, i }) => requested.delete(`${k}\0${i}\0${o}`));
      if (usable.length === 0) break;
      const isCold = this.#isCatchingUp && this.#checked < COLD.entries;
      this.#checked += usable.length;
      for (const some of slices(usable, isCold ? COLD.perTurn : PAGE_KEYS)) {
        const { good } = this.#intake.check(some, peer, undefined);
        pulled += (await this.#intake.merge(good)).length;
      }
      left = left.filter(([o, k, i]) => requested.has(`${k}\0${i}\0${o}`));
    }
    return pulled;
  }

  #wants([owner, kind, id, version]: WireHeader): boolean {
    const { catalog, members } = this.#deps;
    if (!isHeld(kind)) return false;
    if (!isRecordKind(kind) && owner !== members.self && !members.has(owner)) return false;
    const isNewer = supersedes({ version }, catalog.get(owner, kind, id));
    if (owner !== members.self) return isNewer;
    // Only this node decides about its own facts.
    if (isNewer) this.#intake.forgotten({ kind, id, version });
    return false;
  }

  async #noteDifferences(peer: PeerId, there: PeerVersions): Promise<void> {
    const agreedAtMs = this.#agreedAtMs.get(peer);
    const difference = await there.difference(this.#deps.clock);
    // Both may have agreed meanwhile.
    if (this.#agreedAtMs.get(peer) === agreedAtMs) this.#differences.set(peer, difference);
  }

  async #advance(peer: PeerId, checkpoint: Checkpoint): Promise<void> {
    const { catalog } = this.#deps;
    const known = (await catalog.table("checkpoint").get(peer)) as Checkpoint | undefined;
    if (known?.feed === checkpoint.feed && known.seq >= checkpoint.seq) return;
    const local = [{ table: "checkpoint", key: peer, value: checkpoint }] as const;
    await catalog.merge([], { local, sync: false });
  }

  async #requestState(peer: PeerId, options: RequestOptions): Promise<StateMark> {
    const { catalog, clock, lags } = this.#deps;
    const request: FeedRequest = { v: 1, q: "state", h: catalog.stateHash() };
    const sentMs = clock.monotonic();
    const response = await this.#request(peer, request, stateResponseSchema, options);
    if (response.now !== undefined) {
      lags.responded(peer, response.now, sentMs, clock.monotonic());
    }
    return response;
  }

  #request<T>(
    to: PeerId,
    request: FeedRequest,
    schema: z.ZodType<T>,
    options: RequestOptions,
  ): Promise<T> {
    const read = (response: Uint8Array) => decode(schema, response);
    const requested = { to, protocol: "feed", body: encode(request), read } as const;
    return requestPeer(this.#deps.transport, requested, options);
  }

  /* ---- serving ----------------------------------------------------------------------------- */

  async #respond(from: PeerId, request: FeedRequest): Promise<object> {
    switch (request.q) {
      case "state":
        return this.#state(from, request.h);
      case "headers":
        return this.#headers(request.since);
      case "values":
        return { e: this.#values(request.keys) };
      case "settled":
        return this.#listener.settled(request);
      case "pull":
        this.#listener.onPoke(from);
        return {};
    }
  }

  /** Hash and sequence must belong to the same moment, so nothing may be awaited between them. */
  async #state(from: PeerId, requested: string): Promise<object> {
    const { catalog, clock } = this.#deps;
    const feed = await this.#ownFeed();
    const now = clock.now();
    const response = { h: catalog.stateHash(), feed, seq: catalog.sequence(), now };
    if (this.#trail.had(requested)) {
      this.settle(from);
      this.#listener.onAgreement(from);
    }
    return response;
  }

  async #headers(since: number): Promise<object> {
    const changes = await this.#deps.catalog.changes(since, PAGE_HEADERS);
    const last = changes.at(-1);
    return {
      headers: changes.map(({ entry }): WireHeader => [
        entry.owner,
        entry.kind,
        entry.id,
        entry.version,
      ]),
      seq: last?.sequence ?? since,
      more: changes.length === PAGE_HEADERS,
    };
  }

  #values(keys: readonly (readonly [string, string, string])[]): WireEntry[] {
    const found: WireEntry[] = [];
    let characters = 0;
    for (const [owner, kind, id] of keys) {
      const entry = isHeld(kind) ? this.#deps.catalog.get(owner, kind, id) : undefined;
      if (entry === undefined) continue;
      const wire = toWire(entry);
      characters += JSON.stringify(wire).length;
      // The rest is requested again.
      if (found.length > 0 && characters > PAGE_CHARACTERS) break;
      found.push(wire);
    }
    return found;
  }

  /**
   * Id of this catalog's feed. A catalog that was reset gets a new one, and others read it from the
   * beginning.
   */
  #ownFeed(): Promise<string> {
    this.#feedId ??= (async () => {
      const table = this.#deps.catalog.table("checkpoint");
      const known = await table.get(FEED_ROW);
      if (typeof known === "string") return (this.#feedName = known);
      const id = this.#deps.random.uuid();
      await table.put(FEED_ROW, id);
      return (this.#feedName = id);
    })().catch((error: unknown) => {
      // Clears the failed attempt, so that a full disk does not disable the feed for good.
      this.#feedId = undefined;
      throw error;
    });
    return this.#feedId;
  }
}

export const assertPeer = (peer: PeerId | undefined, nodeId: string): PeerId => {
  if (peer === undefined) throw new AppError("peer_unreachable", `${nodeId} is not a member`);
  return peer;
};
