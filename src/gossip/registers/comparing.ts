/**
 * Detects a voter whose disk is an older copy. Such a voter has forgotten promises and accepted
 * values, and could help a majority to forget them too. So voters compare what they remember about
 * each other's incarnations (see incarnations.ts): all of them at the start, before the first
 * promise, and new incarnations every minute. A voter that does not respond at the start is waited
 * for only briefly, because it can't be in a majority with this node as long as they are not
 * connected. Each response of a voter lists the voters that it was not compared with since its
 * start, and a majority never counts two voters if one lists the other. So among the voters that
 * decide anything, each has checked what all the others remember about it. This can't detect a copy
 * if no running voter has heard of a later incarnation.
 */
import {
  errorText,
  untilTick,
  type Clock,
  type Log,
  type VoterConfig,
} from "../../domain/index.ts";
import type { Members, Transport } from "../ports/ports.ts";
import type { VoteGate } from "./gate.ts";
import type { Incarnation, Incarnations } from "./incarnations.ts";
import type { Meeting, RegisterResponse } from "./messages.ts";

/** Time for voters to respond at the start. Running ones take a few milliseconds. */
const FIRST_MS = 500;
const RESPONSE_MS = 500;
const AGAIN_MS = 1_000;
const REPORT_MS = 60_000;

export interface ComparingDeps {
  readonly members: Pick<Members, "self" | "findPeer" | "findNode" | "onChange">;
  readonly transport: Pick<Transport, "onConnection">;
  readonly clock: Clock;
  readonly log: Log;
  readonly incarnations: Incarnations;
  readonly gate: VoteGate;
  readonly isUp: (voter: string) => boolean;
  /** Voters that have reported that they don't vote. They are polled until they do. */
  readonly restored: () => readonly string[];
  /** Newest configuration that this node knows. */
  readonly voters: () => VoterConfig | undefined;
  /** @throws AppError peer_unreachable */
  readonly request: (voter: string, meet: Meeting, timeoutMs: number) => Promise<RegisterResponse>;
  /** Called with incarnations of this node that its own disk does not know. */
  readonly onForgotten: (incarnations: readonly Incarnation[]) => void;
}

export class Comparing {
  readonly #deps: ComparingDeps;
  /** Voters that have reported what they remember about this node since its start. */
  readonly #met = new Set<string>();
  /** Voters that are known to have heard of this node's current incarnation. */
  readonly #informed = new Set<string>();
  readonly #inProgress = new Set<string>();
  #timer: { cancel(): void } | undefined;
  #reportedAt = 0;
  #off: (() => void)[] = [];
  #stopped = false;

  constructor(deps: ComparingDeps) {
    this.#deps = deps;
  }

  /** Closes the gate at once, and opens it when the reachable voters have responded. */
  start(): void {
    const { clock, gate, members, transport } = this.#deps;
    const open = gate.close();
    const timeout = clock.after(FIRST_MS, open);
    const again = () => {
      this.again();
      this.plan();
    };
    this.#off = [
      members.onChange(again),
      transport.onConnection((peer, isConnected) => {
        const voter = members.findNode(peer);
        if (isConnected && this.#awaited().some((other) => other === voter)) again();
      }),
    ];
    void this.#report().finally(() => {
      timeout.cancel();
      open();
      this.plan();
    });
  }

  stop(): void {
    this.#stopped = true;
    this.#timer?.cancel();
    for (const undo of this.#off) undo();
  }

  /** Voters that must not count together with this one yet. */
  unmet(): string[] {
    return this.#others().filter((voter) => !this.#met.has(voter));
  }

  /**
   * Reachable voters that were not compared with this node yet, don't know of this start, or don't
   * vote yet.
   */
  #awaited(): string[] {
    const { members, restored, isUp, incarnations } = this.#deps;
    // A comparison may be over before the new incarnation is on the disk, and so before it may be
    // reported.
    const uninformed = this.#others().filter(
      (other) => incarnations.present !== undefined && !this.#informed.has(other),
    );
    const all = new Set([...this.unmet(), ...uninformed, ...restored()]);
    all.delete(members.self);
    return [...all].filter((voter) => members.findPeer(voter) !== undefined && isUp(voter));
  }

  /** Processes what another voter reports in a request or a response. */
  hear(voter: string, { life: incarnation, of }: Meeting): void {
    const { incarnations, members } = this.#deps;
    const peer = members.findPeer(voter);
    if (peer !== undefined) incarnations.hear(peer, incarnation);
    const forgotten = incarnations.forgotten(of);
    if (forgotten.length > 0) this.#deps.onForgotten(forgotten);
    this.#met.add(voter);
  }

  /** Returns what this node has to report to that voter. */
  meeting(voter: string): Meeting {
    const { incarnations, members } = this.#deps;
    const { present } = incarnations;
    const peer = members.findPeer(voter);
    const of = peer === undefined ? [] : [...incarnations.heardFrom(peer)];
    return { ...(present === undefined ? {} : { life: present }), of };
  }

  /**
   * Current voters, and previous voters whose registers they take over. Empty if this node is not a
   * voter.
   */
  #others(): string[] {
    const { members, voters } = this.#deps;
    const { nodes = [], previous = [] } = voters() ?? {};
    const all = new Set([...nodes, ...previous]);
    return all.delete(members.self) ? [...all] : [];
  }

  async #report(): Promise<void> {
    const { incarnations, log, clock } = this.#deps;
    this.#reportedAt = clock.monotonic();
    const others = this.#others();
    if (others.length === 0) return;
    await incarnations.advance().catch((error: unknown) => {
      log.debug("this voter's incarnation could not be written yet", { reason: errorText(error) });
    });
    const present = others.filter((voter) => this.#deps.isUp(voter));
    await Promise.all(present.map((voter) => this.#meet(voter)));
  }

  async #meet(voter: string): Promise<void> {
    if (this.#inProgress.has(voter) || this.#stopped) return;
    this.#inProgress.add(voter);
    try {
      const meeting = this.meeting(voter);
      const response = await this.#deps.request(voter, meeting, RESPONSE_MS);
      if (meeting.life !== undefined) this.#informed.add(voter);
      if (!this.#stopped) this.hear(voter, { ...response, of: response.of ?? [] });
    } catch {
      // The request is retried as long as the voter is up.
    } finally {
      this.#inProgress.delete(voter);
    }
  }

  /** Sends a request to every awaited voter that has none in progress. */
  again(): void {
    for (const voter of this.#awaited()) void this.#meet(voter);
  }

  /** Schedules the next round: soon while a voter is awaited, otherwise after a minute. */
  plan(): void {
    const { clock } = this.#deps;
    this.#timer?.cancel();
    if (this.#stopped) return;
    const pauseMs = this.#awaited().length === 0 ? REPORT_MS : AGAIN_MS;
    this.#timer = clock.after(untilTick(clock, pauseMs), () => {
      if (clock.monotonic() - this.#reportedAt >= REPORT_MS / 2) void this.#report();
      this.again();
      this.plan();
    });
  }
}
