/**
 * Failure detector based on SWIM (Das, Gupta, Motivala 2002) with improvements of Lifeguard. Each
 * period it probes the next member of a shuffled ring, uses indirect probes if there is no
 * response, and then suspects the member, which can refute this. The cost per node does not depend
 * on the number of nodes. A member begins as alive, unless the cluster has recorded its outage. A
 * member that was never heard is not suspected during GRACE_MS.
 */
import { z } from "zod";
import {
  AppError,
  errorText,
  LIVENESS_STATES,
  majoritySize,
  overrides,
  retransmits,
  suspicionMs,
  untilTick,
  type LivenessClaim,
  type LivenessState,
} from "../../domain/index.ts";
import { requestPeer } from "../ports/request.ts";
import { decodeJson, encodeJson } from "../ports/json-body.ts";
import type { Liveness, Deps, PeerId, ProbeLoad, Verdict } from "../ports/ports.ts";
import { stateResponseSchema } from "../sync/messages.ts";
import { BrokenLinks, MAX_REPORTED_LINKS, type BrokenLink } from "./broken-links.ts";

const PERIOD_MS = 1_000;
/** A longer gap between two rounds means that this process was suspended, not just slow. */
const STOOD_STILL_MS = 5_000;
/**
 * Time for a response. It ends with the next tick, because a separate timer would wake the process
 * even if it was cancelled.
 */
const RESPONSE_MS = 1_000;
const HELPER_MS = 500;
const HELPERS = 3;
const CLAIMS_PER_MESSAGE = 8;
const GRACE_MS = 5_000;
/** One dead member is probed every this many periods, so that it is noticed when it returns. */
const DEAD_EVERY = 5;
/** This rarely, a helper probes that member too, because it may have returned behind a broken link. */
const DEAD_INDIRECTLY_EVERY = 6 * DEAD_EVERY;
/** One member whose link fails is probed every this many periods. */
const FAILING_LINK_EVERY = 3;
/** Lifeguard: a node whose own probes fail waits up to this many times longer. */
const HEALTH_MAX = 4;
const BODY_BYTES = 8_192;
const INCARNATION_KEY = "liveness.incarnation";
/**
 * Largest accepted step of an incarnation. A member increases it by one at each start and
 * refutation, so no node misses this many. An incarnation near the message's limit could never be
 * refuted.
 */
const INCARNATION_LEAP = 2 ** 20;

const claimSchema = z.object({
  node: z.string().max(256),
  state: z.enum(LIVENESS_STATES),
  incarnation: z
    .number()
    .int()
    .nonnegative()
    .max(2 ** 48),
  origin: z.string().max(256),
});
/** The members to which the sender's links are broken. */
const unreachableSchema = z.array(z.string().max(256)).max(MAX_REPORTED_LINKS).optional();
export const probeSchema = z.looseObject({
  v: z.literal(1),
  incarnation: z
    .number()
    .int()
    .nonnegative()
    .max(2 ** 48),
  /** Node to probe on behalf of the sender. */
  target: z.string().max(256).optional(),
  state: stateResponseSchema.optional(),
  claims: z.array(claimSchema).max(CLAIMS_PER_MESSAGE + 1),
  unreachable: unreachableSchema,
});
export const ackSchema = z.looseObject({
  v: z.literal(1),
  /** For an indirect probe: whether the target responded. */
  ok: z.boolean(),
  /** For an indirect probe: who the target is here, and its `downMs`. */
  down: z.object({ peer_id: z.string().max(256), ms: z.number().nonnegative() }).optional(),
  state: stateResponseSchema.optional(),
  incarnation: z
    .number()
    .int()
    .nonnegative()
    .max(2 ** 48),
  claims: z.array(claimSchema).max(CLAIMS_PER_MESSAGE + 1),
  unreachable: unreachableSchema,
});
export const newsSchema = z.looseObject({
  v: z.literal(1),
  claims: z.array(claimSchema).max(8),
  unreachable: unreachableSchema,
});

/** What this node and the voters know about a member that does not respond. */
export interface Downtimes {
  /**
   * For how long the member has been dead without a break; 0 if it is not dead. Only time counts in
   * which this node was running and reached a majority of the voters.
   */
  downMs(nodeId: string): number;
  /**
   * Has each voter probe the member.
   * @returns the voters for which it has been down for `ms`, or none if one of them reaches it
   */
  findWitnesses(nodeId: string, ms: number): Promise<readonly string[]>;
}

/** Which members reach each other. */
export interface Reachability {
  /** Probes the member now, through other members if this node's link to it is broken. */
  responds(nodeId: string): Promise<boolean>;
  /** Lists the broken links between any two members that are up. */
  listBrokenLinks(): readonly BrokenLink[];
  onLinkChange(listener: () => void): () => void;
}

interface Peer {
  /** A new member with the name of a former one inherits nothing from it. */
  readonly peerId: PeerId | undefined;
  state: LivenessState;
  /** True while the state rests only on the outage in the cluster's configuration. */
  isDeadByRecord: boolean;
  incarnation: number;
  since: number;
  knownAt: number;
  /** Monotonic time of the last change of `state`. */
  changedAt: number;
  heard: boolean;
  origins: Set<string>;
  suspectedAt: number;
  timer: { cancel(): void } | undefined;
}

const encode = (body: object) => encodeJson({ v: 1, ...body });
const decode = <T>(schema: z.ZodType<T>, body: Uint8Array): T =>
  decodeJson(schema, body, "a liveness message", BODY_BYTES);

class Detector implements Liveness, Downtimes, Reachability {
  readonly #deps: Deps;
  readonly #links: BrokenLinks;
  readonly #peers = new Map<string, Peer>();
  readonly #listeners = new Set<(nodeId: string, state: LivenessState) => void>();
  readonly #queue = new Map<string, { claim: LivenessClaim; left: number }>();
  readonly #probing = new Set<string>();
  readonly #loggedAt = new Map<PeerId, number>();
  readonly #startedWall: number;
  #ring: string[] = [];
  #incarnation = 0;
  #health = 0;
  #round = 0;
  #lastTick = 0;
  /** The last monotonic time at which this node lacked a majority, or did not run. */
  #cutOffAt = 0;
  #running = false;
  #ready = false;
  #timer: { cancel(): void } | undefined;
  #off: (() => void)[] = [];
  #load: ProbeLoad | undefined;

  constructor(deps: Deps) {
    this.#deps = deps;
    this.#links = new BrokenLinks({
      ...deps,
      isUp: (nodeId) => this.isUp(nodeId),
      onOwnChange: () => this.#publish([]),
    });
    this.#startedWall = deps.clock.now();
    this.#syncMembers();
    deps.transport.handle("probe", (from, body) => this.#onProbe(from, body));
    deps.transport.subscribe("liveness", (from, body) => this.#onNews(from, body));
  }

  getState(nodeId: string): LivenessState {
    if (nodeId === this.#deps.members.self) return "alive";
    return this.#peers.get(nodeId)?.state ?? "dead";
  }

  since(nodeId: string): number {
    return this.#peers.get(nodeId)?.since ?? this.#startedWall;
  }

  isUp(nodeId: string): boolean {
    return this.getState(nodeId) !== "dead";
  }

  onChange(listener: (nodeId: string, state: LivenessState) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  isLinkBroken(nodeId: string): boolean {
    return this.#links.isBroken(nodeId);
  }

  listBrokenLinks(): readonly BrokenLink[] {
    return this.#links.list();
  }

  onLinkChange(listener: () => void): () => void {
    return this.#links.onChange(listener);
  }

  async responds(nodeId: string): Promise<boolean> {
    if (!this.isLinkBroken(nodeId)) return this.#ping(nodeId, 2 * RESPONSE_MS);
    return (await this.#pingIndirectly(nodeId, HELPERS, RESPONSE_MS)).includes(true);
  }

  carry(load: ProbeLoad): void {
    this.#load = load;
  }

  downMs(nodeId: string): number {
    const peer = this.#peers.get(nodeId);
    const now = this.#deps.clock.monotonic();
    if (peer?.state !== "dead" || !this.#ready || now - this.#lastTick > STOOD_STILL_MS) return 0;
    return this.#hasMajority() ? now - Math.max(peer.changedAt, this.#cutOffAt) : 0;
  }

  async findWitnesses(nodeId: string, ms: number): Promise<readonly string[]> {
    const { members } = this.#deps;
    const peerId = members.findPeer(nodeId);
    const ask = async (voter: string): Promise<number | "reached"> => {
      if (voter === members.self) {
        return (await this.#ping(nodeId, RESPONSE_MS)) ? "reached" : this.downMs(nodeId);
      }
      const ack = await this.#send(voter, nodeId, 2 * RESPONSE_MS);
      if (ack === undefined) return 0;
      if (ack.ok) return "reached";
      return ack.down !== undefined && ack.down.peer_id === peerId ? ack.down.ms : 0;
    };
    const voters = (members.voters()?.nodes ?? []).filter((voter) => voter !== nodeId);
    const times = await Promise.all(voters.map(ask));
    return times.includes("reached") ? [] : voters.filter((_, at) => Number(times[at]) >= ms);
  }

  #hasMajority(): boolean {
    const voters = this.#deps.members.voters()?.nodes ?? [];
    return voters.filter((voter) => this.isUp(voter)).length >= majoritySize(voters.length);
  }

  start(): void {
    if (this.#running) return;
    this.#running = true;
    const { clock, members, transport, log } = this.#deps;
    for (const peer of this.#peers.values()) peer.knownAt = clock.monotonic();
    this.#off = [
      members.onChange(() => this.#syncMembers()),
      transport.onConnection((peer, connected) => {
        const node = members.findNode(peer);
        if (node === undefined) return;
        if (!connected && this.isUp(node)) void this.#probe(node);
        // Requests to a dead member are refused, so its return must not wait for the next probe.
        const isDoubted = this.getState(node) !== "alive" || this.#links.isFailing(node);
        if (connected && this.#ready && isDoubted) void this.#ping(node, RESPONSE_MS);
      }),
    ];
    this.#restore()
      .then(() => {
        this.#ready = true;
        this.#lastTick = this.#cutOffAt = clock.monotonic();
        if (!this.#running) return;
        this.#tickLater();
        this.#announceStart();
      })
      .catch((error: unknown) =>
        log.error("failure detector did not start", { reason: errorText(error) }),
      );
  }

  stop(): void {
    this.#running = false;
    this.#ready = false;
    this.#timer?.cancel();
    for (const peer of this.#peers.values()) peer.timer?.cancel();
    for (const off of this.#off.splice(0)) off();
  }

  async #restore(): Promise<void> {
    const stored = await this.#deps.catalog.table("setting").get(INCARNATION_KEY);
    this.#incarnation = (typeof stored === "number" ? stored : 0) + 1;
    await this.#persist();
  }

  /** Members that connected earlier may believe this node dead, and their probes were refused. */
  #announceStart(): void {
    const { members, transport } = this.#deps;
    for (const peer of transport.connections()) {
      const node = members.findNode(peer);
      if (node !== undefined) void this.#ping(node, RESPONSE_MS);
    }
  }

  /** A full disk must not stop the detector. After a lost write, a refutation raises the number. */
  async #persist(): Promise<void> {
    const { catalog, log } = this.#deps;
    const write = { table: "setting", key: INCARNATION_KEY, value: this.#incarnation } as const;
    try {
      await catalog.merge([], { local: [write], sync: true });
    } catch (error) {
      log.warn("the incarnation could not be stored", { reason: errorText(error) });
    }
  }

  #syncMembers(): void {
    const { members, clock } = this.#deps;
    const others = new Set(members.others());
    for (const [node, peer] of this.#peers) {
      if (others.has(node) && peer.peerId === members.findPeer(node)) continue;
      peer.timer?.cancel();
      this.#peers.delete(node);
      this.#queue.delete(node);
      this.#links.forget(node);
    }
    for (const node of others) {
      const hasOutage = members.config()?.members[node]?.down_since !== undefined;
      const known = this.#peers.get(node);
      if (known !== undefined) {
        // The configuration with which this node has started was outdated.
        if (known.isDeadByRecord && !hasOutage) this.#set(node, known, "alive");
        continue;
      }
      this.#peers.set(node, {
        peerId: members.findPeer(node),
        state: hasOutage ? "dead" : "alive",
        isDeadByRecord: hasOutage,
        incarnation: 0,
        since: clock.now(),
        knownAt: clock.monotonic(),
        changedAt: clock.monotonic(),
        heard: false,
        origins: new Set(),
        suspectedAt: 0,
        timer: undefined,
      });
    }
  }

  #tickLater(): void {
    const { clock } = this.#deps;
    this.#timer = clock.after(untilTick(clock, PERIOD_MS), () => this.#tick());
  }

  #tick(): void {
    if (!this.#running) return;
    const { clock } = this.#deps;
    this.#tickLater();
    const gapMs = Math.round(clock.monotonic() - this.#lastTick);
    if (gapMs > STOOD_STILL_MS) {
      this.#deps.log.warn("this node was suspended: the other nodes may have declared it dead", {
        gap_ms: gapMs,
      });
    }
    this.#lastTick = clock.monotonic();
    if (gapMs > STOOD_STILL_MS || !this.#hasMajority()) this.#cutOffAt = this.#lastTick;
    this.#round++;
    const next = this.#next();
    if (next !== undefined) void this.#probe(next);
    const dead = [...this.#peers.keys()].filter((node) => !this.isUp(node)).sort();
    const lazarus = this.#round % DEAD_EVERY === 0 ? this.#pick(dead, 1)[0] : undefined;
    const helpers = this.#round % DEAD_INDIRECTLY_EVERY === 0 ? 1 : 0;
    if (lazarus !== undefined) void this.#probe(lazarus, helpers);
    const failing = this.#round % FAILING_LINK_EVERY === 0 ? this.#links.nextToProbe() : undefined;
    if (failing !== undefined) void this.#probe(failing);
  }

  /** Returns the next member of the ring. The ring is shuffled after each full round. */
  #next(): string | undefined {
    for (;;) {
      const node = this.#ring.pop();
      if (node === undefined) break;
      if (this.#peers.has(node) && this.isUp(node)) return node;
    }
    const up = [...this.#peers.keys()].filter((node) => this.isUp(node)).sort();
    this.#ring = this.#pick(up, up.length);
    return this.#ring.pop();
  }

  #pick(from: readonly string[], wanted: number): string[] {
    const left = [...from];
    const picked: string[] = [];
    while (picked.length < wanted && left.length > 0) {
      const bytes = this.#deps.random.bytes(4);
      const at = new DataView(bytes.buffer, bytes.byteOffset).getUint32(0) % left.length;
      picked.push(...left.splice(at, 1));
    }
    return picked;
  }

  async #probe(node: string, helpers = HELPERS): Promise<void> {
    if (!this.#ready || this.#probing.has(node)) return;
    this.#probing.add(node);
    const { clock, members } = this.#deps;
    try {
      const begun = clock.monotonic();
      const limit = RESPONSE_MS * (1 + this.#health);
      const helperLimit = HELPER_MS * (1 + this.#health);
      if (await this.#ping(node, limit)) {
        this.#health = Math.max(0, this.#health - 1);
        return;
      }
      const responses = await this.#pingIndirectly(node, helpers, helperLimit);
      // No helper responded, so this node may be the one that is slow or cut off.
      if (responses.length > 0 && responses.every((response) => response === undefined)) {
        this.#health = Math.min(HEALTH_MAX, this.#health + 1);
      }
      const peer = this.#peers.get(node);
      const paused = clock.monotonic() - begun > limit + helperLimit + PERIOD_MS;
      if (peer === undefined || paused || !this.#ready) return;
      if (responses.includes(true)) return this.#links.noteOnlyIndirect(node);
      if (!peer.heard && clock.monotonic() - peer.knownAt < GRACE_MS) return;
      const { incarnation } = peer;
      this.#apply({ node, state: "suspect", incarnation, origin: members.self });
    } finally {
      this.#probing.delete(node);
    }
  }

  async #ping(node: string, timeoutMs: number): Promise<boolean> {
    const ack = await this.#send(node, undefined, timeoutMs);
    return ack !== undefined;
  }

  /** @returns for each helper whether it reached the target; undefined if it did not respond */
  async #pingIndirectly(
    target: string,
    count: number,
    timeoutMs: number,
  ): Promise<(boolean | undefined)[]> {
    const usable = [...this.#peers.keys()].filter(
      (node) => node !== target && this.isUp(node) && !this.isLinkBroken(node),
    );
    const helpers = this.#pick(usable.sort(), count);
    const acks = await Promise.all(helpers.map((helper) => this.#send(helper, target, timeoutMs)));
    return acks.map((ack) => ack?.ok);
  }

  async #send(node: string, target: string | undefined, timeoutMs: number) {
    const { members, transport, log } = this.#deps;
    const peerId = members.findPeer(node);
    if (peerId === undefined) return undefined;
    const wasTargetDead = target !== undefined && !this.isUp(target);
    try {
      const body = encode({
        incarnation: this.#incarnation,
        target,
        claims: this.#claimsFor(node),
        state: this.#load?.report(),
        unreachable: this.#links.report(),
      });
      const read = (response: Uint8Array) => decode(ackSchema, response);
      const request = { to: peerId, protocol: "probe", body, read } as const;
      const ack = await requestPeer(transport, request, { timeoutMs });
      this.#heard(node, ack.incarnation);
      this.#links.hear(node, ack.unreachable);
      this.#links.noteResponse(node);
      // Behind a broken link, a member whose refutation was missed would otherwise stay dead.
      if (wasTargetDead && ack.ok) this.#heard(target, 0);
      if (ack.state !== undefined) this.#load?.hear(peerId, ack.state);
      ack.claims.forEach((claim) => this.#apply(claim));
      return ack;
    } catch (error) {
      log.debug("probe failed", { node_id: node, reason: errorText(error) });
      return undefined;
    }
  }

  async #onProbe(from: PeerId, body: Uint8Array): Promise<Uint8Array> {
    const node = this.#deps.members.findNode(from);
    if (node === undefined)
      throw new AppError("not_a_member", "a probe came from a node that is not a member");
    if (!this.#ready)
      throw new AppError("peer_unreachable", "the failure detector has not started");
    const probe = this.#decoded(from, () => decode(probeSchema, body));
    // Collected before the sender counts as heard, so that the response contains the claims about
    // the sender.
    const claims = this.#claimsFor(node);
    this.#heard(node, probe.incarnation);
    this.#links.hear(node, probe.unreachable);
    if (probe.state !== undefined) this.#load?.hear(from, probe.state);
    probe.claims.forEach((claim) => this.#apply(claim));
    const target = probe.target;
    const known = target === undefined || this.#peers.has(target);
    const ok = target === undefined || (known && (await this.#ping(target, HELPER_MS / 2)));
    const peer_id = this.#peers.get(target ?? "")?.peerId ?? "";
    return encode({
      ok,
      down: ok ? undefined : { peer_id, ms: Math.round(this.downMs(target)) },
      incarnation: this.#incarnation,
      claims,
      state: this.#load?.report(),
      unreachable: this.#links.report(),
    });
  }

  #onNews(from: PeerId, body: Uint8Array): Verdict {
    const node = this.#deps.members.findNode(from);
    if (node === undefined) return "ignore";
    try {
      const news = this.#decoded(from, () => decode(newsSchema, body));
      news.claims.forEach((claim) => this.#apply(claim));
      this.#links.hear(node, news.unreachable);
      return "accept";
    } catch {
      return "reject";
    }
  }

  /** Logs invalid messages at most once per minute and peer. */
  #decoded<T>(from: PeerId, read: () => T): T {
    try {
      return read();
    } catch (error) {
      const now = this.#deps.clock.monotonic();
      if (now - (this.#loggedAt.get(from) ?? -60_000) >= 60_000) {
        this.#loggedAt.set(from, now);
        this.#deps.log.warn("invalid probe", { peer_id: from, reason: errorText(error) });
      }
      throw error;
    }
  }

  /** Claims to pass on. Those about the receiver come first, so that it can refute them. */
  #claimsFor(receiver: string): LivenessClaim[] {
    const queued = [...this.#queue.values()]
      .sort((a, b) => b.left - a.left || (a.claim.node < b.claim.node ? -1 : 1))
      .slice(0, CLAIMS_PER_MESSAGE);
    for (const item of queued) {
      item.left--;
      if (item.left <= 0) this.#queue.delete(item.claim.node);
    }
    const claims = queued.map(({ claim }) => claim).filter(({ node }) => node !== receiver);
    const peer = this.#peers.get(receiver);
    if (peer === undefined || peer.state === "alive") return claims;
    const { state, incarnation } = peer;
    return [{ node: receiver, state, incarnation, origin: this.#deps.members.self }, ...claims];
  }

  /** The member has responded, so it is alive whatever was claimed. */
  #heard(node: string, incarnation: number): void {
    const peer = this.#peers.get(node);
    if (peer === undefined) return;
    peer.heard = true;
    const raised = incarnation > peer.incarnation;
    peer.incarnation = Math.max(peer.incarnation, incarnation);
    if (peer.state === "alive") return;
    this.#set(node, peer, "alive");
    if (raised) this.#spread({ node, state: "alive", incarnation, origin: node }, true);
  }

  #apply(claim: LivenessClaim): void {
    const { members } = this.#deps;
    const peer = this.#peers.get(claim.node);
    const known = claim.node === members.self ? this.#incarnation : peer?.incarnation;
    if (known === undefined || claim.incarnation - known > INCARNATION_LEAP) return;
    if (claim.node === members.self) return this.#refute(claim);
    if (peer === undefined) return;
    const confirms =
      claim.state === "suspect" &&
      peer.state === "suspect" &&
      claim.incarnation === peer.incarnation;
    if (confirms ? peer.origins.has(claim.origin) : !overrides(claim, peer)) return;
    peer.incarnation = claim.incarnation;
    if (!confirms) this.#set(claim.node, peer, claim.state);
    peer.origins.add(claim.origin);
    if (peer.state === "suspect") this.#arm(claim.node, peer);
    this.#spread(claim, claim.origin === members.self);
  }

  #refute(claim: LivenessClaim): void {
    if (claim.state === "alive" || claim.incarnation < this.#incarnation) return;
    const { members } = this.#deps;
    this.#incarnation = claim.incarnation + 1;
    void this.#persist();
    const alive = { node: members.self, state: "alive", origin: members.self } as const;
    this.#spread({ ...alive, incarnation: this.#incarnation }, true);
  }

  #set(node: string, peer: Peer, state: LivenessState): void {
    peer.timer?.cancel();
    peer.timer = undefined;
    peer.isDeadByRecord = false;
    if (peer.state === state) return;
    peer.state = state;
    peer.since = this.#deps.clock.now();
    peer.origins = new Set();
    peer.changedAt = peer.suspectedAt = this.#deps.clock.monotonic();
    if (state === "dead") this.#links.forget(node);
    for (const listener of this.#listeners) listener(node, state);
  }

  #arm(node: string, peer: Peer): void {
    const { clock, members } = this.#deps;
    peer.timer?.cancel();
    const total = suspicionMs(members.nodes().length, PERIOD_MS, peer.origins.size - 1);
    const left = Math.max(0, peer.suspectedAt + total - clock.monotonic());
    const due = clock.monotonic() + left;
    peer.timer = clock.after(left, () => {
      // This node was suspended (SIGSTOP, a sleeping host), so the suspect gets the full time
      // again.
      const now = clock.monotonic();
      if (now - due > PERIOD_MS || now - this.#lastTick > 2 * PERIOD_MS) {
        peer.suspectedAt = now;
        return this.#arm(node, peer);
      }
      const own = peer.origins.has(members.self);
      const { incarnation } = peer;
      this.#set(node, peer, "dead");
      this.#spread({ node, state: "dead", incarnation, origin: members.self }, own);
    });
  }

  /** Claims spread with probes. The first node to make a claim also publishes it at once. */
  #spread(claim: LivenessClaim, publish: boolean): void {
    const { members } = this.#deps;
    this.#queue.set(claim.node, { claim, left: retransmits(members.nodes().length) });
    if (publish) this.#publish([claim]);
  }

  #publish(claims: readonly LivenessClaim[]): void {
    const { transport, log } = this.#deps;
    if (!this.#running) return;
    transport
      .publish("liveness", encode({ claims, unreachable: this.#links.report() }))
      .catch((error: unknown) =>
        log.debug("a liveness claim could not be published", { reason: errorText(error) }),
      );
  }
}

/**
 * Creates the failure detector. Registers the handlers of protocol "probe" and topic "liveness".
 */
export function createLiveness(
  deps: Deps,
): Liveness & Downtimes & Reachability & { start(): void; stop(): void } {
  return new Detector(deps);
}
