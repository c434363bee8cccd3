/**
 * Changes the set of voters. A configuration k names its voters and those of k − 1.
 *
 * - The value with configuration k + 1 is chosen in the register `cluster/config` by a majority of
 *   voters that are *active* in k; so there is one k + 1, and it begins only when k is finished.
 * - A voter that hears of k *installs* it: durable before anything else, and from then on it serves
 *   nothing older. It hears of k only after k was chosen, never of what was merely accepted.
 * - It becomes *active* in k when it has read a majority of the voters of k − 1, each of which
 *   installs k before it responds, and has merged, per register, the value of the highest ballot
 *   and the highest promise. A voter that never was active in k − 1 counts too: k was chosen by a
 *   majority that was, and any majority overlaps with that majority.
 *
 * Why no chosen value is lost: a value chosen under k − 1 was accepted by a majority of its voters
 * before each of these installed k. Every voter active in k has read a majority of k − 1 after they
 * had installed k; both majorities share a voter, so it has read that value, or one with a higher
 * ballot, which was made from it. Nothing is chosen under k − 1 after that: a majority of its
 * voters refuses. Promises are carried along, so ballots of k are above all that were prepared with
 * a majority before, and an old value that only a minority accepted can never outrank a later one.
 * A voter that is active in k by then may send a newer value, never an older (see reading.ts). What
 * was taken over is not counted as accepted in k: voters that were read by others may have taken
 * over a higher value, so a reader has a majority of k accept it first. A voter that lost its disk
 * lost its catalog's name too and does not start as that voter again; for a voter whose disk is an
 * older copy see recovery.ts.
 *
 * A new member may have the name of a voter of k − 1 that k lacks, and responds in its place with
 * empty registers. That is harmless: it was admitted by a majority that is active in k, and the
 * rest of any majority of k − 1 overlaps with that one. It votes only from k + 1 on.
 */
import {
  backoffMs,
  errorText,
  isAppError,
  majoritySize,
  type Clock,
  type Log,
  type VoterConfig,
} from "../../domain/index.ts";
import type { Acceptor } from "./acceptor.ts";
import { Reader, emptyReading, type ReaderDeps, type Reading } from "./reading.ts";
import { together } from "./together.ts";

export interface VotersDeps {
  readonly nodeId: string;
  readonly acceptor: Acceptor;
  readonly clock: Clock;
  readonly log: Log;
  readonly requestDump: ReaderDeps["requestDump"];
}

const BACKOFF = { firstMs: 50, maxMs: 2_000 };

export class Voters {
  readonly #deps: VotersDeps;
  #activating: Promise<void> | undefined;
  readonly #reader: Reader;
  #stopped = false;

  constructor(deps: VotersDeps) {
    this.#deps = deps;
    this.#reader = new Reader({ ...deps, isOver: () => this.#stopped });
  }

  /** Called with every configuration that arrives. Resolves when it is installed. */
  async hear(voters: VoterConfig): Promise<void> {
    const { acceptor, log } = this.#deps;
    try {
      if (await acceptor.install(voters)) {
        const fields = { number: voters.number, voters: voters.nodes.join(",") };
        log.info("a configuration of voters is installed", fields);
      }
    } finally {
      // Called even if the write failed, because activating repeats it.
      this.resume();
    }
  }

  /** Continues to become active, if this node votes and is not active yet. */
  resume(): void {
    if (this.#stopped || this.#activating !== undefined || !this.#isWanted()) return;
    this.#activating = this.#activate().finally(() => {
      this.#activating = undefined;
      if (this.#isWanted()) this.resume();
    });
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#activating;
  }

  #isWanted(): boolean {
    const { acceptor, nodeId } = this.#deps;
    const { installed } = acceptor;
    if (this.#stopped || installed === undefined) return false;
    // A voter that has forgotten data needs a recovery first, see recovery.ts.
    if (acceptor.isRestored) return false;
    return installed.nodes.includes(nodeId) && !acceptor.isActive(installed.number);
  }

  async #activate(): Promise<void> {
    const { acceptor, clock, log } = this.#deps;
    for (let failures = 0; this.#isWanted();) {
      const voters = acceptor.installed;
      if (voters === undefined) return;
      try {
        // The configuration's write may have failed or be in progress. Nothing older may be served
        // from here on.
        await acceptor.install(voters);
        const dumps = await this.#dumps(voters);
        if (dumps !== undefined && (await this.#reader.complete(dumps, voters))) {
          const rows = dumps.map((dump) => dump.rows);
          await acceptor.activate(voters.number, rows);
          if (acceptor.isActive(voters.number)) {
            log.info("this node votes", { number: voters.number });
            continue;
          }
        }
      } catch (error) {
        if (isAppError(error, "catalog_unavailable")) return;
        log.warn("this voter could not be activated yet", { reason: errorText(error) });
      }
      await clock.sleep(backoffMs(BACKOFF, ++failures));
    }
  }

  /** Reads the previous voters' registers without values. A majority of them is enough. */
  async #dumps(voters: VoterConfig): Promise<readonly Reading[] | undefined> {
    const dumps: Reading[] = [];
    const found = () => together(dumps, neededDumps(voters));
    return new Promise((resolve) => {
      let left = voters.previous.length;
      if (left === 0) resolve(found());
      const done = () => {
        left--;
        if (found() !== undefined || left === 0) resolve(found());
      };
      for (const voter of voters.previous) {
        const dump = emptyReading(voter);
        const isEnough = () => found() !== undefined;
        this.#reader.pull(dump, voters, { after: "", bare: true }, isEnough).then((isAll) => {
          if (isAll) dumps.push(dump);
          done();
        }, done);
      }
    });
  }
}

/**
 * The first configuration has no previous voters. Its voter brings its state from before the
 * cluster.
 */
const neededDumps = ({ previous }: VoterConfig): number =>
  previous.length === 0 ? 0 : majoritySize(previous.length);
