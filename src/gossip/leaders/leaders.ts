/**
 * Decides which node leads a template. Rendezvous hashing orders the candidates: the members that
 * are up and not drained. The first one claims as soon as there is no valid leader, and each next
 * one a little later, so that a first candidate that only seems to be alive does not block the
 * others. Leadership moves only when its node releases it or its session is over.
 */
import {
  JOBS_BY_TEMPLATE,
  AppError,
  CLUSTER,
  candidateOrder,
  endWatched,
  errorText,
  isOver,
  timestampNow,
  watchLeftMs,
  watchSession,
  type Entry,
  type LeaderRecord,
  type SessionRecord,
  type WatchedSession,
} from "../../domain/index.ts";
import type { Elections, Leadership, Liveness, Deps, Registers } from "../ports/ports.ts";
import { OwnSession } from "./sessions.ts";

export interface ElectionDeps extends Deps {
  readonly registers: Registers;
  readonly liveness: Liveness;
  /** Term of this node's own sessions. */
  readonly termMs: number;
}

/**
 * Each candidate gives the one before it a turn: this share of the term, but at most TURN_MS. Where
 * updates are slow, a turn is long enough to start a session and claim.
 */
const TURN_SHARE = 1 / 8;
const TURN_MS = 1_000;
const TURN_UPDATES = 2;

interface HeldLeadership extends Leadership {
  end(reason: AppError): void;
}

export function createElections(
  deps: ElectionDeps,
): Elections & { start(): void; stop(): Promise<void> } {
  return new Leaders(deps);
}

class Leaders implements Elections {
  readonly #deps: ElectionDeps;
  readonly #session: OwnSession;
  readonly #leaderships = new Map<string, HeldLeadership>();
  readonly #claims = new Map<string, Promise<Leadership | undefined>>();
  readonly #watches = new Map<string, WatchedSession>();
  /** When each template was first found free here, and the epoch of its leader record then. */
  readonly #free = new Map<string, { epoch: number; sinceMs: number }>();
  /** If all nodes are drained, this work waits for the first node that is in service again. */
  readonly #wantedWhileDrained = new Set<string>();
  readonly #timers = new Map<string, { cancel(): void }>();
  readonly #listeners = new Set<(templateId: string) => void>();
  #unsubscribe: () => void = () => undefined;
  #stopping = false;

  constructor(deps: ElectionDeps) {
    this.#deps = deps;
    this.#session = new OwnSession({
      ...deps,
      nodeId: deps.members.self,
      isUsed: () => this.#leaderships.size + this.#claims.size > 0,
      onLost: () => this.#endAll("this node's session has ended"),
    });
  }

  start(): void {
    const { catalog } = this.#deps;
    for (const { value } of catalog.list("session", { owner: CLUSTER })) {
      if (value !== undefined) this.#watch(value);
    }
    this.#unsubscribe = catalog.subscribe((entry) => this.#hear(entry));
  }

  /** Hands over the leaderships that it can; the others expire with the session. */
  async stop(): Promise<void> {
    this.#stopping = true;
    this.#unsubscribe();
    for (const timer of this.#timers.values()) timer.cancel();
    this.#timers.clear();
    await this.releaseAll().catch((error: unknown) => {
      this.#deps.log.info("leaderships could not be handed over", { reason: errorText(error) });
    });
    this.#session.abandon();
  }

  acquire(templateId: string): Promise<Leadership | undefined> {
    const held = this.findLeadership(templateId);
    if (held !== undefined) return Promise.resolve(held);
    const known = this.#claims.get(templateId);
    if (known !== undefined) return known;
    const claim = this.#acquire(templateId)
      .catch((error: unknown) => {
        // After a failure this node waits for its turn again, so that candidates do not all retry
        // at once.
        this.#free.delete(templateId);
        throw error;
      })
      .finally(() => this.#claims.delete(templateId));
    this.#claims.set(templateId, claim);
    return claim;
  }

  findLeadership(templateId: string): Leadership | undefined {
    const leadership = this.#leaderships.get(templateId);
    return leadership?.isValid() === true ? leadership : undefined;
  }

  async release(templateId: string): Promise<void> {
    const leadership = this.#leaderships.get(templateId);
    if (leadership === undefined) return;
    this.#leaderships.delete(templateId);
    leadership.end(new AppError("leadership_lost", `the leadership of ${templateId} was given up`));
    const { registers, members } = this.#deps;
    await registers.update("leader", templateId, (current) =>
      current?.node_id === members.self && current.epoch === leadership.epoch && !current.released
        ? { ...current, released: true }
        : undefined,
    );
  }

  async releaseAll(): Promise<void> {
    const held = [...this.#leaderships.keys()];
    const released = await Promise.allSettled(held.map((id) => this.release(id)));
    await this.#session.end();
    const failed = released.find((result) => result.status === "rejected");
    if (failed !== undefined) throw failed.reason;
  }

  onOpportunity(listener: (templateId: string) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /* ---- claiming --------------------------------------------------------------------------- */

  async #acquire(templateId: string): Promise<Leadership | undefined> {
    const { catalog, members, clock } = this.#deps;
    if (this.#stopping) return undefined;
    if (members.isDrained(members.self)) return void this.#wantedWhileDrained.add(templateId);
    const leader = catalog.get(CLUSTER, "leader", templateId)?.value;
    const session = leader === undefined ? undefined : await this.#findSession(leader);
    if (session === undefined) return this.#claim(templateId, leader);
    const watched = this.#watch(session);
    const leftMs = watchLeftMs(watched, session.term_ms, clock.monotonic());
    if (leftMs <= 0) return this.#claim(templateId, leader, watched);
    this.#free.delete(templateId);
    this.#wake(templateId, leftMs);
    return undefined;
  }

  /**
   * Returns the session under which a node may still believe it leads by that record; undefined
   * when no node can.
   */
  async #findSession(leader: LeaderRecord): Promise<SessionRecord | undefined> {
    const { catalog, members, registers } = this.#deps;
    // This node has no leadership for it any more, or claimed it before a restart.
    if (leader.released || leader.node_id === members.self) return undefined;
    // A node claims only under a session that a majority has stored: if a majority has none, no
    // session exists.
    const session =
      catalog.get(CLUSTER, "session", leader.node_id)?.value ??
      (await registers.read("session", leader.node_id))?.value;
    return isOver(leader, session) ? undefined : session;
  }

  /** Ends a session that was silent for its term. @returns false when it turns out to be alive */
  async #endSession(leader: LeaderRecord, watched: WatchedSession): Promise<boolean> {
    const ended = await this.#deps.registers.update("session", leader.node_id, (current) =>
      endWatched(current, watched),
    );
    if (ended?.value === undefined || isOver(leader, ended.value)) return true;
    this.#watch(ended.value);
    this.#wake(leader.template_id, ended.value.term_ms);
    return false;
  }

  /** True when this node is the first candidate, or the turns of those before it have passed. */
  #isTurn(templateId: string, leader: LeaderRecord | undefined): boolean {
    const { members, clock, termMs } = this.#deps;
    const rank = this.#candidates(templateId, leader).indexOf(members.self);
    if (rank === 0) return true;
    const nowMs = clock.monotonic();
    const epoch = leader?.epoch ?? 0;
    const known = this.#free.get(templateId);
    const sinceMs = known?.epoch === epoch ? known.sinceMs : nowMs;
    this.#free.set(templateId, { epoch, sinceMs });
    const updatesMs = Math.min(TURN_UPDATES * this.#session.updateMs, termMs);
    const turnMs = Math.max(Math.min(termMs * TURN_SHARE, TURN_MS), updatesMs);
    const leftMs = sinceMs + rank * turnMs - nowMs;
    if (leftMs <= 0) return true;
    this.#wake(templateId, leftMs);
    return false;
  }

  /**
   * Nodes that may claim, in order. A last leader that did not release the template comes first
   * when it is back. While it is silent no candidate waits for it, whatever the failure detector
   * believes.
   */
  #candidates(templateId: string, leader: LeaderRecord | undefined): readonly string[] {
    const { catalog, members, liveness } = this.#deps;
    const isHere = (node: string) => node === members.self || liveness.isUp(node);
    const here = members.nodes().filter((node) => isHere(node) && !members.isDrained(node));
    // Nodes that have no space to build come last.
    const isFull = (node: string) =>
      catalog.get(node, "node", node)?.value?.storage.mode === "delete_only";
    const all = candidateOrder(templateId, here);
    const order = [...all.filter((node) => !isFull(node)), ...all.filter(isFull)];
    if (leader === undefined || leader.released) return order;
    const { node_id: last, incarnation } = leader;
    const session = catalog.get(CLUSTER, "session", last)?.value;
    const isSelf = last === members.self;
    const isEnded = session?.ended === true;
    if (isSelf && isEnded) return order;
    const isBack = !isEnded && (isSelf || (session?.incarnation ?? 0) > incarnation);
    const others = order.filter((node) => node !== last);
    return isBack && order.includes(last) ? [last, ...others] : others;
  }

  /** @param silent the last leader's session, if no node has ended it yet */
  async #claim(
    templateId: string,
    seen: LeaderRecord | undefined,
    silent?: WatchedSession,
  ): Promise<Leadership | undefined> {
    const { catalog, registers, members, clock } = this.#deps;
    if (!this.#isTurn(templateId, seen)) return undefined;
    const incarnation = await this.#session.ensure();
    // Starting a session may have taken long, and has shown how long updates take.
    const known = catalog.get(CLUSTER, "leader", templateId)?.value;
    const isAsSeen = known?.epoch === seen?.epoch && known?.node_id === seen?.node_id;
    if (!isAsSeen) return this.#acquire(templateId);
    if (!this.#isTurn(templateId, seen)) return undefined;
    if (seen !== undefined && silent !== undefined && !(await this.#endSession(seen, silent))) {
      return undefined;
    }
    const epoch = 1 + (seen?.epoch ?? this.#previousEpoch(templateId, clock.now()));
    const claimed = await registers.update("leader", templateId, (current) => {
      // Another node was quicker.
      if (current?.epoch !== seen?.epoch || current?.node_id !== seen?.node_id) return undefined;
      return {
        template_id: templateId,
        node_id: members.self,
        incarnation,
        epoch,
        released: false,
        since: timestampNow(clock),
      };
    });
    const record = claimed?.value;
    // Another node leads, and must be watched or has released the template by now.
    if (record?.node_id !== members.self || record.epoch !== epoch) {
      return this.#acquire(templateId);
    }
    const isOurs = record.incarnation === incarnation && !record.released;
    if (!isOurs || !this.#session.isValid(incarnation)) return undefined;
    return this.#createLeadership(templateId, incarnation, epoch);
  }

  /**
   * Bounds the epochs of a leader record that was dropped. The time alone does not, when this clock
   * is behind: what the previous leader wrote would fence the new one.
   */
  #previousEpoch(templateId: string, nowMs: number): number {
    const { catalog } = this.#deps;
    const written = catalog.get(CLUSTER, "template", templateId)?.value?.epoch ?? 0;
    let epoch = Math.max(written, Math.floor(nowMs / 1_000));
    // Without a tombstone there was no recent leader.
    if (catalog.get(CLUSTER, "leader", templateId) === undefined) return epoch;
    for (const job of catalog.index(JOBS_BY_TEMPLATE).list(templateId))
      epoch = Math.max(epoch, job.epoch ?? 0);
    return epoch;
  }

  #createLeadership(templateId: string, incarnation: number, epoch: number): Leadership {
    const controller = new AbortController();
    const leadership: HeldLeadership = {
      templateId,
      epoch,
      isValid: () => !controller.signal.aborted && this.#session.isValid(incarnation),
      signal: controller.signal,
      end: (reason) => controller.abort(reason),
    };
    this.#leaderships.set(templateId, leadership);
    return leadership;
  }

  #endAll(why: string): void {
    const held = [...this.#leaderships.values()];
    this.#leaderships.clear();
    for (const leadership of held) {
      leadership.end(new AppError("leadership_lost", `the leadership has ended: ${why}`));
    }
    for (const { templateId } of held) this.#wake(templateId, 0);
  }

  /* ---- watching --------------------------------------------------------------------------- */

  #watch(session: SessionRecord): WatchedSession {
    const nowMs = this.#deps.clock.monotonic();
    const watched = watchSession(this.#watches.get(session.node_id), session, nowMs);
    this.#watches.set(session.node_id, watched);
    return watched;
  }

  #hear(entry: Entry): void {
    if (entry.kind === "session") {
      const session = entry.value as SessionRecord | undefined;
      if (session === undefined) return void this.#watches.delete(entry.id);
      const previous = this.#watches.get(session.node_id);
      this.#watch(session);
      if (session.ended || (previous?.incarnation ?? 0) < session.incarnation) {
        this.#notifyFreed(session);
      }
    } else if (entry.kind === "leader") {
      const leader = entry.value as LeaderRecord | undefined;
      this.#free.delete(entry.id);
      if (leader?.released === true) this.#wake(leader.template_id, 0);
    } else if (entry.kind === "cluster") {
      const { members } = this.#deps;
      if (members.isDrained(members.self)) return;
      for (const templateId of this.#wantedWhileDrained) this.#wake(templateId, 0);
      this.#wantedWhileDrained.clear();
    }
  }

  /** Wakes the listeners for the templates that the ended session led. */
  #notifyFreed(session: SessionRecord): void {
    for (const { value } of this.#deps.catalog.list("leader", { owner: CLUSTER })) {
      if (value?.node_id !== session.node_id || value.released) continue;
      if (isOver(value, session)) this.#wake(value.template_id, 0);
    }
  }

  /**
   * Notifies listeners after a delay that a claim may succeed. A later call replaces an earlier
   * one.
   */
  #wake(templateId: string, milliseconds: number): void {
    if (this.#stopping) return;
    this.#timers.get(templateId)?.cancel();
    const timer = this.#deps.clock.after(Math.max(0, Math.ceil(milliseconds)), () => {
      this.#timers.delete(templateId);
      for (const listener of [...this.#listeners]) listener(templateId);
    });
    this.#timers.set(templateId, timer);
  }
}

export { fenced } from "./fence.ts";
