/**
 * Proposer side of the registers. An update reads the last accepted value from a majority, applies
 * the change, and has a majority accept the result. The last writer of a register already has a
 * promise for its next ballot, and skips the first step.
 */
import {
  AppError,
  backoffMs,
  EMPTY_ROW,
  firstBallot,
  LIMITS,
  isSameBallot,
  latestAccepted,
  majoritySize,
  type Accepted,
  type Ballot,
  type Clock,
  type Random,
  type VoterConfig,
} from "../../domain/index.ts";
import { fromAccepted, fromBallot, toAccepted, toBallot } from "./rows.ts";
import { together } from "./together.ts";
import type { WireOperation } from "./messages.ts";
import type { VotedResult } from "./outbox.ts";

export interface ProposerDeps {
  readonly nodeId: string;
  readonly clock: Clock;
  readonly random: Random;
  /** Newest configuration that this node knows. @throws AppError no_quorum without any */
  readonly voters: () => VoterConfig;
  readonly isUp: (voter: string) => boolean;
  /** Extracts the voters from a value, if the register contains the configuration. */
  readonly votersIn: (key: string, value: unknown) => VoterConfig | undefined;
  /** Called with newly chosen voters. Resolves when this node has stored them. */
  readonly learn: (voters: VoterConfig) => Promise<void>;
  /**
   * Performs one operation at one voter. Undefined if it does not serve `voters`. @throws without a
   * response
   */
  readonly request: (
    voter: string,
    voters: VoterConfig,
    operation: WireOperation,
  ) => Promise<VotedResult | undefined>;
}

export interface Decision {
  readonly version: number;
  readonly value?: unknown;
  /** False if the register was left unchanged. */
  readonly changed: boolean;
}

/** Returns the new value, null for a tombstone, or undefined to leave the register unchanged. */
export type RegisterChange = (current: unknown) => unknown;

/** Promise of a majority that came with this node's last write. */
interface Promised {
  readonly number: number;
  readonly ballot: Ballot;
  readonly accepted: Accepted;
  /** Monotonic time. An old promise may have been forgotten with a purged tombstone. */
  readonly atMs: number;
}

interface Round {
  readonly key: string;
  readonly voters: VoterConfig;
  readonly untilMs: number;
  readonly everywhere: boolean;
  /** True if no other node knows the register, and nothing was ever proposed for it. */
  readonly isNew: boolean;
  /** Whether each voter responded to the last request of this update. */
  readonly responded: Map<string, boolean>;
}

const BACKOFF = { firstMs: 10, maxMs: 400 };
/** Longest pause before the next attempt. */
const SLOW_BACK_OFF_MS = 1_000;
/** Number of registers whose promise is remembered. The oldest are dropped. */
const PROMISES_KEPT = 20_000;

class Refused extends Error {}

export class Proposer {
  readonly #deps: ProposerDeps;
  readonly #promised = new Map<string, Promised>();
  /**
   * Contains a part that is unique to this start of the node, because a ballot from before a
   * restart must never be used for another value.
   */
  readonly #name: string;
  /** Highest counter seen so far, so that a new ballot has a chance. */
  #highest = firstBallot("").counter;

  constructor(deps: ProposerDeps) {
    this.#deps = deps;
    this.#name = `${deps.nodeId}#${deps.random.uuid().slice(0, 13)}`;
  }

  /**
   * @param untilMs monotonic time after which the update gives up
   * @param everywhere lets all voters that respond accept the found value again, so that no voter
   * keeps a different one that only few have accepted
   * @param isNew the caller has just created the register's name, so the first step is skipped
   * @throws AppError no_quorum, errors of `change`, and the signal's reason
   */
  async update(
    key: string,
    change: RegisterChange,
    options: { untilMs: number; signal?: AbortSignal; everywhere?: boolean; isNew?: boolean },
  ): Promise<Decision> {
    const { clock } = this.#deps;
    const responded = new Map<string, boolean>();
    let isNew = options.isNew === true;
    for (let attempt = 1; ; attempt++) {
      const pauseMs = backoffMs(BACKOFF, attempt);
      options.signal?.throwIfAborted();
      const voters = this.#deps.voters();
      const { untilMs, everywhere = false } = options;
      const round: Round = { key, voters, untilMs, everywhere, isNew, responded };
      isNew = false;
      const startedMs = clock.monotonic();
      try {
        return await this.#attempt(round, change);
      } catch (error) {
        if (!(error instanceof Refused)) throw error;
        this.#promised.delete(key);
        if (clock.monotonic() + pauseMs >= options.untilMs) throw noQuorum(round, error);
      }
      // Random, so that two proposers of one register don't collide again and again. Long enough
      // for one of them to finish before the other one begins, however slow a round is.
      const tookMs = clock.monotonic() - startedMs;
      const maxMs = Math.max(pauseMs, Math.min(2 * tookMs, SLOW_BACK_OFF_MS));
      await clock.sleep(this.#chance() * maxMs, options);
    }
  }

  async #attempt(round: Round, change: RegisterChange): Promise<Decision> {
    const promised = this.#promised.get(round.key);
    if (promised?.number === round.voters.number && this.#isFresh(promised)) {
      // The known value may be outdated, so a refusal by `change` must not be based on it.
      const next = tryChange(change, promised.accepted);
      if (next !== undefined) {
        return this.#write(round, promised.ballot, promised.accepted.version, next.value);
      }
      this.#promised.delete(round.key);
    }
    if (round.isNew) {
      const first = change(undefined);
      if (first !== undefined) return this.#write(round, firstBallot(this.#name), 0, first);
    }
    const ballot: Ballot = { counter: this.#nextCounter(), node: this.#name };
    const responses = await this.#gather(round, { k: round.key, p: fromBallot(ballot) });
    const reports = responses.map(({ accepted, in: acceptedIn }) => ({
      accepted: accepted === undefined ? EMPTY_ROW.accepted : toAccepted(accepted),
      acceptedIn,
    }));
    const latest = latestAccepted(reports.map(({ accepted }) => accepted));
    this.#highest = Math.max(this.#highest, latest.ballot.counter);
    const later = this.#deps.votersIn(round.key, latest.value);
    if (later !== undefined && later.number > round.voters.number) {
      // The proposer of these voters is gone, perhaps before a majority had accepted them. They are
      // chosen now, and the update is decided among them, so that no change begins before the
      // previous one has ended.
      await this.#accept(round, { ...latest, ballot });
      await this.#deps.learn(later);
      throw new Refused("the voters have changed");
    }
    const next = change(latest.value);
    if (next !== undefined) return this.#write(round, ballot, latest.version, next);
    // Only values that were accepted in this configuration count, see RegisterRow.acceptedIn.
    const agreeing = reports.filter(
      ({ accepted, acceptedIn }) =>
        isSameBallot(accepted.ballot, latest.ballot) && acceptedIn === round.voters.number,
    );
    const isChosen = agreeing.length >= majoritySize(round.voters.nodes.length);
    if (isChosen && !round.everywhere) return decision(latest, false);
    // Only a few voters may have accepted the value. It is final once a majority has.
    if (latest.version === 0 && !round.everywhere) return decision(latest, false);
    const accepted = { ...latest, ballot };
    await this.#accept(round, accepted);
    return decision(accepted, false);
  }

  async #write(
    round: Round,
    ballot: Ballot,
    previousVersion: number,
    value: unknown,
  ): Promise<Decision> {
    // A register that was forgotten after its tombstone must not restart at a lower version.
    const version = previousVersion === 0 ? this.#firstVersion() : previousVersion + 1;
    const accepted = { ballot, version, ...(value === null ? {} : { value }) };
    await this.#accept(round, accepted);
    const later = this.#deps.votersIn(round.key, value);
    if (later !== undefined && later.number > round.voters.number) {
      // Only the new voters decide about the next change, so promises of the previous voters are
      // dropped.
      this.#promised.delete(round.key);
      await this.#deps.learn(later);
    }
    return decision(accepted, true);
  }

  #isFresh({ atMs }: Promised): boolean {
    return this.#deps.clock.monotonic() - atMs < LIMITS.promiseKeptMs;
  }

  /**
   * Returns a counter above all that this node has seen, and above every old ballot. Voters forget
   * the ballots of purged tombstones at different times, and one that still knows such a ballot
   * must not outrank a new value. This holds as long as clocks differ by less than a tombstone's
   * age.
   */
  #nextCounter(): number {
    const microseconds = Math.floor(this.#deps.clock.now() * 1_000);
    this.#highest = Math.max(this.#highest + 1, microseconds);
    return this.#highest;
  }

  #firstVersion(): number {
    return Math.max(1, Math.floor(this.#deps.clock.now()));
  }

  async #accept(round: Round, accepted: Accepted): Promise<void> {
    const { key, voters } = round;
    const next: Ballot = { counter: accepted.ballot.counter + 1, node: this.#name };
    this.#highest = Math.max(this.#highest, next.counter);
    const operation = { k: key, a: fromAccepted(accepted), next: fromBallot(next) };
    const atMs = this.#deps.clock.monotonic();
    await this.#gather(round, operation);
    this.#promised.delete(key);
    this.#promised.set(key, { number: voters.number, ballot: next, accepted, atMs });
    // The oldest promises are dropped first.
    for (const [oldest, promised] of this.#promised) {
      if (this.#promised.size <= PROMISES_KEPT && this.#isFresh(promised)) break;
      this.#promised.delete(oldest);
    }
  }

  /** Collects results of a majority. @throws Refused when that is impossible or takes too long */
  #gather({ voters, untilMs, responded }: Round, operation: WireOperation): Promise<VotedResult[]> {
    const { clock, request, isUp } = this.#deps;
    const needed = majoritySize(voters.nodes.length);
    return new Promise((resolve, reject) => {
      const votes: { voter: string; unmet: readonly string[]; result: VotedResult }[] = [];
      const silent = new Set(voters.nodes);
      const pending = new Set(voters.nodes);
      let wasRefused = false;
      let failed = 0;
      const timer = clock.after(Math.max(1, untilMs - clock.monotonic()), () =>
        reject(new Refused(`no response from ${[...silent].join(", ")}`)),
      );
      const fail = () => {
        failed++;
        giveUp();
      };
      const giveUp = () => {
        const isOver = failed + votes.length === voters.nodes.length;
        // After a refusal, another attempt is faster than the time limit for a dead voter.
        const needsDead = wasRefused && votes.length + [...pending].filter(isUp).length < needed;
        if (!isOver && !needsDead && failed <= voters.nodes.length - needed) return;
        timer.cancel();
        const reason =
          silent.size > 0
            ? `not served by ${[...silent].join(", ")}`
            : "the voters have not been compared with each other yet";
        reject(new Refused(reason));
      };
      for (const voter of voters.nodes) {
        request(voter, voters, operation).then(
          (result) => {
            responded.set(voter, true);
            pending.delete(voter);
            wasRefused ||= result?.ok !== true;
            if (result?.promised !== undefined) {
              this.#highest = Math.max(this.#highest, toBallot(result.promised).counter);
            }
            if (result?.ok !== true) return fail();
            silent.delete(voter);
            votes.push({ voter, unmet: result.unmet ?? [], result });
            const majority = together(votes, needed);
            if (majority === undefined) return giveUp();
            timer.cancel();
            resolve(majority.map((vote) => vote.result));
          },
          () => {
            responded.set(voter, false);
            pending.delete(voter);
            fail();
          },
        );
      }
    });
  }

  #chance(): number {
    const [byte = 0] = this.#deps.random.bytes(1);
    return byte / 256;
  }
}

/**
 * Applies the change to a possibly outdated value. Returns undefined if only a fresh value can
 * decide.
 */
function tryChange(change: RegisterChange, accepted: Accepted): { value: unknown } | undefined {
  try {
    const value = change(accepted.value);
    return value === undefined ? undefined : { value };
  } catch {
    return undefined;
  }
}

const decision = ({ version, value }: Accepted, changed: boolean): Decision => ({
  version,
  changed,
  ...(value === undefined ? {} : { value }),
});

/**
 * Creates the error. It names the voters without a response, so that operators know where to look.
 */
function noQuorum({ key, voters, responded }: Round, cause: Error): AppError {
  const silent = voters.nodes.filter((voter) => responded.get(voter) !== true);
  const missing = silent.length === 0 ? "" : `; no response from ${silent.join(", ")}`;
  return new AppError(
    "no_quorum",
    `no majority of the ${voters.nodes.length} voters (${voters.nodes.join(", ")}) ` +
      `agreed on ${key} in time${missing}`,
    { cause, meta: { voters: voters.nodes, silent } },
  );
}
