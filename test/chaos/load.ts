/** What users do during a campaign, and the checks that follow from it. */
import type { Dice } from "../support/dice.ts";
import type { Fleet } from "./fleet.ts";
import type { Ledger } from "./ledger.ts";
import type { Requests } from "./requests.ts";
import type { Sight } from "./sight.ts";

export interface LoadDeps {
  readonly fleet: Fleet;
  readonly ledger: Ledger;
  readonly dice: Dice;
  readonly requests: Requests;
}

export interface Load {
  /** The first round lasts until these have succeeded: an empty cluster would pass every check. */
  readonly basics: readonly string[];
  prepare(): Promise<void>;
  /** Begins operations until the signal. Resolves when all have their responses. */
  work(signal: AbortSignal): Promise<void>;
  /** Lists the broken rules. They may be broken until the cluster has recovered. */
  check(sights: readonly Sight[]): string[];
  /** Uses everything that was acknowledged, once the cluster has recovered. */
  useAll(): Promise<void>;
  /** Deletes everything, after which the disks have to be empty. */
  deleteAll(): Promise<void>;
}
