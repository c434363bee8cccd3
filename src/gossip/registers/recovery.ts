/**
 * Recovers a voter whose disk is an older copy (incarnations.ts detects this). It does not vote
 * until it has read again everything that it may have promised and accepted. With n voters and
 * majorities of m, it reads the registers of n − m + 1 others that are active in the present
 * configuration. Before responding, each of them begins to refuse all ballots below a *floor*,
 * which is above every ballot in use at that time. Then this voter does the same, and votes again.
 *
 * - An accepted value whose majority included this voter: m − 1 others had accepted it, and any n −
 *   m + 1 of the n − 1 others include one of them. That voter had accepted the value before it was
 *   read, because it refused such ballots afterwards. So the value is read, or a later one that was
 *   made from it. Without the refusal, an acceptance on its way could count together with a
 *   forgotten acceptance.
 * - A forgotten promise: its proposer writes with a ballot below the floor. This voter refuses
 *   that, and helps nobody to read or write with a lower ballot meanwhile.
 * - Later configurations need no floor: a majority's promise was also given by a voter that was
 *   read. It is therefore in this voter's rows, and reaches the next voters with them (see
 *   voters.ts).
 * If too many voters have forgotten data, all voters together still have what is left. Then all of
 * them are read, and a warning says that changes may be lost.
 */
import {
  backoffMs,
  LIMITS,
  errorText,
  isAppError,
  majoritySize,
  type Clock,
  type Log,
  type VoterConfig,
} from "../../domain/index.ts";
import type { Acceptor } from "./acceptor.ts";
import type { Incarnation, Incarnations } from "./incarnations.ts";
import type { RegisterResponse, RegisterRequest } from "./messages.ts";
import { Reader, emptyReading } from "./reading.ts";
import { together, type Vote } from "./together.ts";

const BACKOFF = { firstMs: 50, maxMs: 2_000 };
const MICROSECONDS = 1_000;
/** Added to the highest counter, which may have risen meanwhile. */
const COUNTER_LEAP = 1_000_000;

/** Number of other voters that must be up for the recovery. */
export const neededToRecover = ({ nodes }: VoterConfig): number =>
  nodes.length - majoritySize(nodes.length) + 1;

export interface RecoveryDeps {
  readonly nodeId: string;
  readonly acceptor: Acceptor;
  readonly incarnations: Incarnations;
  readonly clock: Clock;
  readonly log: Log;
  readonly isMember: (voter: string) => boolean;
  /** @throws AppError peer_unreachable */
  readonly request: (
    voter: string,
    request: RegisterRequest,
    timeoutMs: number,
  ) => Promise<RegisterResponse>;
  /** Called when the recovery begins and ends. */
  readonly onChange: (isRestored: boolean) => void;
}

interface Source extends Vote {
  readonly isHealthy: boolean;
  readonly highest: number;
}

export class Recovery {
  readonly #deps: RecoveryDeps;
  #running: Promise<void> | undefined;
  #stopped = false;

  constructor(deps: RecoveryDeps) {
    this.#deps = deps;
  }

  /** Begins the recovery. This disk does not know these incarnations of its own voter. */
  async found(forgotten: readonly Incarnation[]): Promise<void> {
    const { acceptor, incarnations } = this.#deps;
    // Everything forgotten is older than this start, so a recovery in progress covers it.
    if (!acceptor.isRestored) {
      const marked = acceptor.markRestored();
      this.#deps.onChange(true);
      await marked;
    }
    await incarnations.adopt(forgotten);
  }

  /** Continues an unfinished recovery. */
  resume(): void {
    const { acceptor, onChange } = this.#deps;
    if (this.#stopped || this.#running !== undefined || !acceptor.isRestored) return;
    onChange(true);
    this.#running = this.#run().finally(() => (this.#running = undefined));
  }

  /** Drops data that is being read, so that stopping does not wait for it. */
  stop(): void {
    this.#stopped = true;
  }

  async #run(): Promise<void> {
    const { acceptor, clock, log, onChange } = this.#deps;
    for (let failures = 0; !this.#stopped;) {
      try {
        const voters = acceptor.installed;
        if (voters !== undefined) await this.#attempt(voters);
        if (!acceptor.isRestored) return onChange(false);
      } catch (error) {
        if (isAppError(error, "catalog_unavailable")) return;
        log.debug("this voter could not recover yet", { reason: errorText(error) });
      }
      await clock.sleep(backoffMs(BACKOFF, ++failures));
    }
  }

  async #attempt(voters: VoterConfig): Promise<void> {
    const { acceptor, clock, log, nodeId } = this.#deps;
    if (!voters.nodes.includes(nodeId)) return;
    await acceptor.install(voters);
    const sources = await this.#sources(voters);
    if (sources === undefined) return;
    const highest = Math.max(acceptor.highestCounter(), ...sources.map((source) => source.highest));
    const now = Math.floor((clock.now() + LIMITS.clockSkewMs) * MICROSECONDS);
    const floor = Math.max(now, highest + COUNTER_LEAP);
    const reader = new Reader({
      acceptor,
      clock,
      requestDump: (voter, _voters, dump) =>
        this.#deps.request(
          voter,
          { v: 1, voters, dump, recover: floor },
          LIMITS.registerDumpTimeoutMs,
        ),
      isOver: () => this.#stopped,
    });
    const readings = sources.map(({ voter }) => emptyReading(voter));
    const pulled = readings.map((reading) =>
      reader.pull(reading, voters, { after: "", bare: true }),
    );
    if (!(await Promise.all(pulled)).every(Boolean)) return;
    if (!(await reader.complete(readings, voters))) return;
    await acceptor.recover(
      voters.number,
      readings.map(({ rows }) => rows),
      floor,
    );
    if (acceptor.isRestored) return;
    const from = sources.map(({ voter }) => voter).join(",");
    if (sources.filter((source) => source.isHealthy).length >= neededToRecover(voters)) {
      log.info("this voter has recovered its forgotten data, and votes again", { from });
    } else {
      log.warn(
        "too many voters were restored from older copies: changes that only they had are lost",
        {
          from,
        },
      );
    }
  }

  /** Returns the voters to read, or undefined while too few respond. */
  async #sources(voters: VoterConfig): Promise<readonly Source[] | undefined> {
    const { nodeId, isMember } = this.#deps;
    const others = voters.nodes.filter((voter) => voter !== nodeId);
    // No other voter has the data that a cluster's only voter has lost.
    if (others.length === 0) return [];
    const all = new Set([...others, ...voters.previous.filter(isMember)]);
    all.delete(nodeId);
    const found: Source[] = [];
    const enough = () =>
      together(
        found.filter(({ isHealthy, voter }) => isHealthy && others.includes(voter)),
        neededToRecover(voters),
      );
    await new Promise<void>((resolve) => {
      let left = all.size;
      const done = () => {
        left--;
        if (left === 0 || enough() !== undefined) resolve();
      };
      for (const voter of all) {
        this.#queryVoter(voter, voters).then((source) => {
          if (source !== undefined) found.push(source);
          done();
        }, done);
      }
    });
    return enough() ?? (found.length === all.size ? found : undefined);
  }

  async #queryVoter(voter: string, voters: VoterConfig): Promise<Source | undefined> {
    const { acceptor, request } = this.#deps;
    const query = { v: 1 as const, voters, ops: [], recover: 0 };
    const response = await request(voter, query, LIMITS.registerRequestTimeoutMs);
    if (response.voters !== undefined) await acceptor.install(response.voters);
    const { served: isHealthy, unmet = [], highest = 0 } = response;
    return { voter, isHealthy, unmet, highest };
  }
}
