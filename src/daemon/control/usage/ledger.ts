/**
 * Stores usage in local rows: one for each hour, ledger and project. A ledger is what one data
 * folder has counted. A node has its own, and copies of those of some other members and of
 * those in restored backups. Counters only grow.
 */
import {
  HOUR_MS,
  LIMITS,
  KeyedLock,
  addCounters,
  hourStart,
  splitByHour,
  combineCounters,
  type Catalog,
  type Clock,
  type LocalWrite,
  type UsageCounters,
} from "../../../domain/index.ts";

const PREFIX = "usage/";

export interface HourRow {
  readonly hour: string;
  readonly ledger: string;
  readonly project: string;
  readonly counters: UsageCounters;
}

export const rowKey = ({ hour, ledger, project }: Omit<HourRow, "counters">): string =>
  `${hour}/${ledger}/${project}`;

/** Keeps one of several copies of each row. The newest copy has the greatest counters. */
export function newestRows(rows: readonly HourRow[]): HourRow[] {
  const newest = new Map<string, HourRow>();
  for (const row of rows) {
    const counters = combineCounters(newest.get(rowKey(row))?.counters, row.counters, Math.max);
    newest.set(rowKey(row), { ...row, counters });
  }
  return [...newest.values()];
}

const toWrite = (row: HourRow): LocalWrite => ({
  table: "setting",
  key: PREFIX + rowKey(row),
  value: row.counters,
});

export class Ledger {
  readonly #catalog: Pick<Catalog, "table" | "merge">;
  readonly #clock: Pick<Clock, "now">;
  /** Writes read their rows first, and a backup may have rows of this node's own ledger. */
  readonly #lock = new KeyedLock();
  /** What was counted since the last write, by `HOUR/PROJECT`. */
  #unwritten = new Map<string, Partial<UsageCounters>>();

  constructor(catalog: Pick<Catalog, "table" | "merge">, clock: Pick<Clock, "now">) {
    this.#catalog = catalog;
    this.#clock = clock;
  }

  /** Counts amounts in the current hour. */
  add(project: string, amounts: Partial<UsageCounters>): void {
    this.#add(`${hourStart(this.#clock.now())}/${project}`, amounts);
  }

  /** Counts amounts for each second of the time that ends now. */
  addOverTime(project: string, perSecond: Partial<UsageCounters>, durationMs: number): void {
    const now = this.#clock.now();
    for (const { hour, seconds } of splitByHour(now - durationMs, now)) {
      const amounts = Object.entries(perSecond).map(
        ([name, rate]) => [name, rate * seconds] as const,
      );
      this.#add(`${hour}/${project}`, Object.fromEntries(amounts));
    }
  }

  #add(key: string, amounts: Partial<UsageCounters>): void {
    if (Object.values(amounts).every((amount) => amount === 0)) return;
    this.#unwritten.set(key, addCounters(this.#unwritten.get(key), amounts));
  }

  get hasUnwritten(): boolean {
    return this.#unwritten.size > 0;
  }

  /**
   * Writes what was counted, in one batch with the row that says up to when. After a failure the
   * amounts are kept for the next write.
   * @throws AppError catalog_degraded
   */
  write(ledger: string, checkpoint: LocalWrite): Promise<void> {
    return this.#lock.run("", () => this.#write(ledger, checkpoint));
  }

  async #write(ledger: string, checkpoint: LocalWrite): Promise<void> {
    const taken = this.#unwritten;
    this.#unwritten = new Map();
    try {
      const rows = [...taken].map(async ([key, amounts]) => {
        const [hour = "", project = ""] = key.split("/");
        const row = { hour, ledger, project };
        const stored = await this.#catalog.table("setting").get(PREFIX + rowKey(row));
        return toWrite({
          ...row,
          counters: addCounters(stored as UsageCounters | undefined, amounts),
        });
      });
      await this.#catalog.merge([], { local: [...(await Promise.all(rows)), checkpoint] });
    } catch (error) {
      for (const [key, amounts] of taken) this.#add(key, amounts);
      throw error;
    }
  }

  /**
   * Stores copies of rows, and lowers no counter. A copy that arrives twice thus counts once.
   * @param position a row that says how far the copying has come
   */
  keepCopies(rows: readonly HourRow[], position?: LocalWrite): Promise<void> {
    return this.#lock.run("", async () => {
      const stored = rows.map(async (row) => {
        const counters = await this.#catalog.table("setting").get(PREFIX + rowKey(row));
        return counters === undefined ? [] : [{ ...row, counters: counters as UsageCounters }];
      });
      const local = newestRows([...rows, ...(await Promise.all(stored)).flat()]).map(toWrite);
      if (position !== undefined) local.push(position);
      await this.#catalog.merge([], { local, sync: false });
    });
  }

  /** @param after an hour, whose rows are included, or the key of the last row that was read */
  async *rows(after: string): AsyncGenerator<HourRow> {
    const range = this.#catalog.table("setting").range({ prefix: PREFIX, after: PREFIX + after });
    for await (const [key, counters] of range) {
      const [hour = "", ledger = "", project = ""] = key.slice(PREFIX.length).split("/");
      yield { hour, ledger, project, counters: counters as UsageCounters };
    }
  }

  /**
   * Deletes rows that are too old.
   * @param countedUntilMs the age counts from here, if that is earlier than now
   */
  async trim(countedUntilMs: number): Promise<void> {
    const oldest = hourStart(
      Math.min(countedUntilMs, this.#clock.now()) - LIMITS.usageKeptMs - HOUR_MS,
    );
    const local: LocalWrite[] = [];
    for await (const row of this.rows("")) {
      if (row.hour > oldest || local.length >= LIMITS.usageRows) break;
      local.push({ table: "setting", key: PREFIX + rowKey(row) });
    }
    if (local.length > 0) await this.#catalog.merge([], { local, sync: false });
  }
}
