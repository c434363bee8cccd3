/**
 * Stores usage in local rows: one for each hour, ledger and project. A ledger is what one data
 * folder has counted. A node has its own, and copies of those of some other members. Counters only
 * grow.
 */
import {
  HOUR_MS,
  LIMITS,
  addCounters,
  hourStart,
  splitByHour,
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

const toWrite = (row: HourRow): LocalWrite => ({
  table: "setting",
  key: PREFIX + rowKey(row),
  value: row.counters,
});

export class Ledger {
  readonly #catalog: Pick<Catalog, "table" | "merge">;
  readonly #clock: Pick<Clock, "now">;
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
   * amounts are kept for the next write. Only one write may run at a time.
   * @throws AppError catalog_degraded
   */
  async write(ledger: string, checkpoint: LocalWrite): Promise<void> {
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

  /** Stores rows of another member's ledger, with the row that says how far they were copied. */
  async keepCopies(rows: readonly HourRow[], position: LocalWrite): Promise<void> {
    await this.#catalog.merge([], { local: [...rows.map(toWrite), position], sync: false });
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
