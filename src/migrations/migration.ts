/** What a migration of the data folder is. */
import type { Catalog, Clock, Log } from "../domain/index.ts";

export interface DataFolder {
  readonly dataDir: string;
  /** Open, and read by nothing else yet. */
  readonly catalog: Catalog;
  readonly clock: Clock;
  readonly log: Log;
}

export interface Migration {
  /** Stored in the data folder, so it never changes after a release. */
  readonly number: number;
  readonly name: string;
  /** Runs again after an interruption, so it must leave data in today's form as it is. */
  readonly run: (folder: DataFolder) => Promise<void>;
}
