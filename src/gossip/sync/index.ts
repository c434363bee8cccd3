/**
 * Replicates the catalog: publishes changes at once for speed, and uses the change feed to make all
 * nodes converge.
 */
import {
  FACT_KINDS,
  slices,
  supersedes,
  untilTick,
  type Divergence,
  type Entry,
} from "../../domain/index.ts";
import { pickOne } from "../ports/pick.ts";
import type {
  Liveness,
  PeerId,
  PeerSync,
  RefusedEntry,
  Replication,
  ReplicationCounts,
  RequestOptions,
  StateMark,
} from "../ports/ports.ts";
import { Eager } from "./eager.ts";
import { Feed, assertPeer } from "./feed.ts";
import { Intake, type IntakeDeps } from "./intake.ts";
import { Lags } from "./lags.ts";
import { batchSchema, decode, type WireEntry } from "./messages.ts";
import { Purge, type PurgeDeps } from "./purge.ts";
import { Trail } from "./trail.ts";

export type ReplicationDeps = PurgeDeps & IntakeDeps & { readonly liveness: Liveness };

/**
 * After this time without a comparison, one is made with a random peer. With a random extra of a
 * quarter it stays below 5 s. It is rarely needed, because probes carry state hashes.
 */
const ROUND_MS = 3_500;
/** Delay before a difference that published changes did not resolve is fetched. */
const SETTLE_MS = 500;
/** Shortest time between two exchanges with the same peer. */
const PULL_GAP_MS = 1_000;
const REQUEST_MS = 3_000;
/**
 * Shortest time between two exchanges that batches and probes cause. One exchange usually brings
 * everything, and hundreds of members may write at once.
 */
const DOUBT_GAP_MS = 1_000;
/** A difference that lasts longer is reported. */
const DIVERGED_MS = 10_000;

interface PeerState {
  inSync: boolean | null;
  comparedAt: number;
  divergedSince: number;
  /** Monotonic time when the difference began, or undefined while both agree. */
  apartSinceMs: number | undefined;
  hasAgreed: boolean;
  pulledAtMs: number;
}

export function createReplication(
  deps: ReplicationDeps,
): Replication & { start(): void; stop(): Promise<void> } {
  return new Replicator(deps);
}

class Replicator implements Replication {
  readonly #deps: ReplicationDeps;
  readonly #eager: Eager;
  readonly #intake: Intake;
  readonly #feed: Feed;
  readonly #purge: Purge;
  readonly #peers = new Map<string, PeerState>();
  readonly #trail: Trail;
  readonly #lags = new Lags();
  readonly #planned = new Map<PeerId, { cancel(): void }>();
  /** A peer with a state that this catalog has not had yet. */
  #doubt: { readonly peer: PeerId; readonly timer: { cancel(): void } } | undefined;
  #doubtedAtMs = -Infinity;
  readonly #off: (() => void)[] = [];
  #round: { cancel(): void } | undefined;
  /** Monotonic time of the last state that a probe has reported. */
  #heardAtMs = -Infinity;
  #stopped = false;

  constructor(deps: ReplicationDeps) {
    this.#deps = deps;
    this.#eager = new Eager(deps);
    this.#intake = new Intake(deps);
    this.#purge = new Purge(deps);
    this.#trail = new Trail(deps.catalog, deps.clock);
    const own = { intake: this.#intake, trail: this.#trail, lags: this.#lags };
    this.#feed = new Feed(
      { ...deps, ...own },
      {
        onPoke: (peer) => this.#plan(peer),
        onAgreement: (peer) => this.#agreed(peer),
        settled: (request) => this.#purge.respond(request),
      },
    );
    deps.transport.subscribe("changes", (from, body) => this.#receive(from, body));
    deps.liveness.carry({
      report: () => (this.#stopped ? undefined : this.#feed.mark()),
      hear: (peer, mark) => this.#hear(peer, mark),
    });
  }

  start(): void {
    const { catalog, transport, members } = this.#deps;
    this.#off.push(
      catalog.subscribe((entry) => {
        this.#trail.note();
        if (!this.#intake.cameIn(entry)) this.#eager.push(entry);
      }),
      transport.onConnection((peer, connected) => {
        if (connected) this.#plan(peer);
      }),
      members.onChange(() => {
        this.#feed.forgetFruitless();
        void this.#dropRemovedNodeFacts();
      }),
    );
    for (const peer of transport.connections()) this.#plan(peer);
    this.#nextRound();
    this.#purge.start();
    void this.#dropRemovedNodeFacts();
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    this.#round?.cancel();
    this.#doubt?.timer.cancel();
    for (const timer of this.#planned.values()) timer.cancel();
    for (const off of this.#off) off();
    this.#purge.stop();
    await this.#eager.stop();
  }

  peers(): readonly PeerSync[] {
    return this.#deps.members.others().map((nodeId) => {
      const state = this.#peers.get(nodeId);
      return {
        nodeId,
        inSync: state?.inSync ?? null,
        comparedAt: state?.comparedAt ?? 0,
        divergedSince: state?.divergedSince ?? 0,
        isApart: state !== undefined && (this.#isLasting(state) || isSinceStart(state)),
        lagMs: this.#lags.median(this.#deps.members.findPeer(nodeId)),
      };
    });
  }

  counts(): ReplicationCounts {
    return {
      entries: this.#intake.counts(),
      comparisons: this.#feed.comparisons(),
      purged: this.#purge.purged,
    };
  }

  divergence(): readonly Divergence[] {
    const { members } = this.#deps;
    return members.others().flatMap((nodeId) => {
      const state = this.#peers.get(nodeId);
      const peer = members.findPeer(nodeId);
      const since = state?.divergedSince ?? 0;
      if (peer === undefined || state === undefined || !this.#isLasting(state)) return [];
      const { count, entries } = this.#feed.difference(peer) ?? { count: 0, entries: [] };
      return [{ node_id: nodeId, since: new Date(since).toISOString(), count, entries }];
    });
  }

  refused(): readonly RefusedEntry[] {
    return this.#intake.refused.all();
  }

  isCatchingUp(): boolean {
    return this.#feed.isCatchingUp && this.#deps.members.others().length > 0;
  }

  #isLasting({ apartSinceMs }: PeerState): boolean {
    const { clock } = this.#deps;
    return apartSinceMs !== undefined && clock.monotonic() - apartSinceMs >= DIVERGED_MS;
  }

  async syncWith(nodeId: string, options: RequestOptions): Promise<void> {
    const peer = assertPeer(this.#deps.members.findPeer(nodeId), nodeId);
    await this.#compare(peer, options, true);
  }

  adopt: Replication["adopt"] = async (nodeId, kind, facts) => {
    const wire = facts
      .filter((fact) => supersedes(fact, this.#deps.catalog.get(nodeId, kind, fact.id)))
      .map(({ id, version, value }) => ({ o: nodeId, k: kind, i: id, n: version, x: value }));
    const merged = await this.#intake.merge(this.#intake.check(wire, nodeId, nodeId).good);
    if (merged.length === 0) return;
    // Members accept a published fact only from its owner.
    for (const peer of this.#reachable())
      this.#feed.poke(peer, { timeoutMs: REQUEST_MS }).catch(() => undefined);
  };

  #receive(from: PeerId, body: Uint8Array): "accept" | "ignore" | "reject" {
    const { members, log } = this.#deps;
    const signer = members.findNode(from);
    if (signer === undefined) return "ignore";
    let batch;
    try {
      batch = decode(batchSchema, body);
    } catch {
      this.#intake.malformed(signer);
      return "reject";
    }
    const { good, bad } = this.#intake.check(batch.e, signer, signer);
    this.#intake
      .merge(good)
      .then((merged) => {
        this.#noteLags(from, batch.e, merged);
        // The facts of sandboxes often cross those of other nodes, so a different hash means little.
        // The next probe shows whether something was lost.
        if (batch.e.length > 0 && batch.e.every(({ k }) => k === "refs"))
          this.#agrees(from, batch.h);
        else this.#checkPeerState(from, batch.h);
      })
      .catch((error: unknown) => log.debug("a batch could not be merged", { err: error }));
    return bad ? "reject" : "accept";
  }

  /** Measures the delay of entries that were new here. Others say nothing about it. */
  #noteLags(peer: PeerId, sent: readonly WireEntry[], merged: readonly Entry[]): void {
    const nowMs = this.#deps.clock.monotonic();
    const madeAt = new Map(sent.map(({ k, i, n, at }) => [`${k}\0${i}\0${n}`, at]));
    for (const { kind, id, version } of merged) {
      const at = madeAt.get(`${kind}\0${id}\0${version}`);
      if (at !== undefined) this.#lags.note(peer, at, nowMs);
    }
  }

  #state(nodeId: string): PeerState {
    const known = this.#peers.get(nodeId);
    if (known !== undefined) return known;
    const state = {
      inSync: null,
      comparedAt: 0,
      divergedSince: 0,
      apartSinceMs: undefined,
      hasAgreed: false,
      pulledAtMs: -Infinity,
    };
    this.#peers.set(nodeId, state);
    return state;
  }

  /** Compares with the peer as soon as the pause between comparisons allows. */
  #plan(peer: PeerId): void {
    const { members, clock, log } = this.#deps;
    const nodeId = members.findNode(peer);
    if (this.#stopped || nodeId === undefined || this.#planned.has(peer)) return;
    const pauseMs = this.#feed.pauseMs(peer, PULL_GAP_MS);
    const gapMs = this.#state(nodeId).pulledAtMs + pauseMs - clock.monotonic();
    const timer = clock.after(Math.max(0, gapMs), () => {
      this.#planned.delete(peer);
      if (this.#stopped) return;
      this.#compare(peer, { timeoutMs: REQUEST_MS }).catch((error: unknown) => {
        log.debug("a peer's changes could not be pulled", { node: nodeId, err: error });
      });
    });
    this.#planned.set(peer, timer);
  }

  /** Processes the state of a peer's catalog from a probe or its response. */
  #hear(peer: PeerId, mark: StateMark): void {
    if (this.#stopped) return;
    const nowMs = this.#deps.clock.monotonic();
    this.#heardAtMs = nowMs;
    // A comparison also measures the offset of the peer's clock.
    if (mark.now !== undefined && !this.#lags.fits(peer, mark.now, nowMs)) this.#plan(peer);
    if (this.#feed.heard(peer, mark)) this.#agreed(peer);
    else this.#checkPeerState(peer, mark.h);
  }

  /** Compares with the peer after a delay, unless this catalog reaches the peer's state before. */
  #checkPeerState(peer: PeerId, hash: string): void {
    if (this.#agrees(peer, hash)) return;
    if (this.#stopped || this.#doubt !== undefined || this.#planned.has(peer)) return;
    const { clock } = this.#deps;
    const gapMs = this.#doubtedAtMs + DOUBT_GAP_MS - clock.monotonic();
    const timer = clock.after(Math.max(SETTLE_MS, gapMs), () => {
      this.#doubt = undefined;
      if (this.#agrees(peer, hash)) return;
      this.#doubtedAtMs = clock.monotonic();
      this.#plan(peer);
    });
    this.#doubt = { peer, timer };
  }

  /** Reports whether this catalog has the peer's state, or had it a moment ago. */
  #agrees(peer: PeerId, hash: string): boolean {
    if (!this.#trail.had(hash)) return false;
    this.#feed.settle(peer);
    this.#agreed(peer);
    return true;
  }

  #agreed(peer: PeerId): void {
    const nodeId = this.#deps.members.findNode(peer);
    if (nodeId === undefined) return;
    const state = this.#state(nodeId);
    state.comparedAt = this.#deps.clock.now();
    this.#settle(nodeId, state);
    if (this.#doubt?.peer !== peer) return;
    this.#doubt.timer.cancel();
    this.#doubt = undefined;
  }

  async #compare(peer: PeerId, options: RequestOptions, isAnew = false): Promise<void> {
    const { members, clock } = this.#deps;
    const nodeId = members.findNode(peer);
    if (nodeId === undefined) return;
    const state = this.#state(nodeId);
    state.pulledAtMs = clock.monotonic();
    const { inSync } = isAnew
      ? await this.#feed.compareAnew(peer, options)
      : await this.#feed.compare(peer, options);
    state.comparedAt = clock.now();
    if (inSync === undefined) return;
    if (inSync) return this.#settle(nodeId, state);
    state.inSync = false;
    if (state.divergedSince === 0) state.divergedSince = clock.now();
    state.apartSinceMs ??= clock.monotonic();
  }

  #settle(nodeId: string, state: PeerState): void {
    state.inSync = true;
    state.hasAgreed = true;
    state.divergedSince = 0;
    state.apartSinceMs = undefined;
    this.#intake.refused.agreed(nodeId);
  }

  #nextRound(): void {
    const { clock, random } = this.#deps;
    if (this.#stopped) return;
    const [byte = 0] = random.bytes(1);
    const waitMs = ROUND_MS * (0.75 + byte / 512);
    // While probes report states, this timer has little to do and need not wake the process.
    const hasRecentProbe = () => clock.monotonic() - this.#heardAtMs < ROUND_MS;
    this.#round = clock.after(hasRecentProbe() ? untilTick(clock, waitMs) : waitMs, () => {
      const peer = hasRecentProbe() ? undefined : pickOne(random, this.#reachable());
      if (peer !== undefined) this.#plan(peer);
      this.#nextRound();
    });
  }

  #reachable(): PeerId[] {
    const { members, liveness, transport } = this.#deps;
    const connected = new Set(transport.connections());
    return members.others().flatMap((nodeId) => {
      const peer = members.findPeer(nodeId);
      return peer !== undefined && connected.has(peer) && liveness.isUp(nodeId) ? [peer] : [];
    });
  }

  /** Deletes the facts of removed nodes. */
  async #dropRemovedNodeFacts(): Promise<void> {
    const { catalog, members, log } = this.#deps;
    if (members.config() === undefined) return;
    const isOfRemovedNode = ({ owner }: Entry) => !members.has(owner) && owner !== members.self;
    const facts = function* () {
      for (const kind of FACT_KINDS) yield* catalog.list(kind);
    };
    try {
      // Each slice is filtered when its turn comes, because a node may have joined again.
      for (const some of slices(facts(), FACTS_PER_TURN)) {
        await catalog.purge(
          some.filter(isOfRemovedNode).map(({ owner, kind, id }) => ({ owner, kind, id })),
        );
        if (some.length === FACTS_PER_TURN) await this.#deps.clock.sleep(0);
      }
    } catch (error) {
      log.debug("facts of removed members could not be deleted yet", { err: error });
    }
  }
}

const FACTS_PER_TURN = 2_000;

const isSinceStart = ({ apartSinceMs, hasAgreed }: PeerState): boolean =>
  apartSinceMs !== undefined && !hasAgreed;
