/**
 * Reads the registers of other voters to take them over. Requests ballots and promises first, and a
 * value only if its ballot is higher than this voter's, because each ballot has exactly one value.
 */
import { isHigher, shareEqual, type Clock, type VoterConfig } from "../../domain/index.ts";
import type { Acceptor } from "./acceptor.ts";
import type { DumpRequest } from "./dumps.ts";
import type { RegisterResponse } from "./messages.ts";
import { toAccepted, toBallot, type HeldRow } from "./rows.ts";

/** Number of registers whose values are requested in one message. */
const KEYS_A_MESSAGE = 1_000;

/** Data received from one voter. */
export interface Reading {
  readonly voter: string;
  readonly rows: Map<string, HeldRow>;
  /** See together.ts. */
  unmet: readonly string[];
}

export const emptyReading = (voter: string): Reading => ({ voter, rows: new Map(), unmet: [] });

export interface ReaderDeps {
  readonly acceptor: Acceptor;
  readonly clock: Pick<Clock, "sleep">;
  /** Requests one page of a voter's registers. @throws AppError peer_unreachable */
  readonly requestDump: (
    voter: string,
    voters: VoterConfig,
    request: DumpRequest,
  ) => Promise<RegisterResponse>;
  /** Reports whether no more data is needed. */
  readonly isOver: () => boolean;
}

export class Reader {
  readonly #deps: ReaderDeps;

  constructor(deps: ReaderDeps) {
    this.#deps = deps;
  }

  /** Requests page after page. @returns false if the dump is incomplete or no longer needed */
  async pull(
    reading: Reading,
    voters: VoterConfig,
    request: DumpRequest,
    isEnough: () => boolean = () => false,
  ): Promise<boolean> {
    const { acceptor, requestDump, clock, isOver } = this.#deps;
    const { voter, rows } = reading;
    let latest: unknown;
    for (let { after } = request; !isOver() && !isEnough();) {
      const response = await requestDump(voter, voters, { ...request, after });
      if (!response.served || response.rows === undefined) {
        if (response.voters !== undefined) await acceptor.install(response.voters);
        return false;
      }
      for (const { k, p, a, bare } of response.rows) {
        latest = shareEqual(a.x, latest);
        const row = { promised: toBallot(p), accepted: toAccepted(a), isBare: bare === true };
        const known = rows.get(k);
        if (known !== undefined && isHigher(known.accepted.ballot, row.accepted.ballot)) continue;
        rows.set(k, row);
      }
      reading.unmet = response.unmet ?? [];
      if (response.next === undefined) return true;
      after = response.next;
      // This node responds to itself without a turn of the event loop.
      await clock.sleep(0);
    }
    return false;
  }

  /** Requests the values that this node lacks. @returns false if one was not served */
  async complete(readings: readonly Reading[], voters: VoterConfig): Promise<boolean> {
    const lacking = await this.#deps.acceptor.lacking(readings.map(({ rows }) => rows));
    const pulled = readings.map(async (reading) => {
      const keys = lacking.get(reading.rows) ?? [];
      for (let at = 0; at < keys.length; at += KEYS_A_MESSAGE) {
        const some = keys.slice(at, at + KEYS_A_MESSAGE);
        if (!(await this.pull(reading, voters, { after: "", keys: some }))) return false;
      }
      return true;
    });
    return (await Promise.all(pulled)).every(Boolean);
  }
}
