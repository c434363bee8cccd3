/**
 * Stores a node's history in text files, one line for each subject and point. Each range has a file
 * for the current hour or day and one for the previous, so nothing is rewritten, loaded at the
 * start, or kept in memory. The files are not flushed: a line that a crash has cut is skipped.
 */
import { join } from "node:path";
import {
  HISTORY_SPANS,
  USE_FIELDS,
  toUse,
  type HistoryPoint,
  type HistoryRange,
  type ResourceUse,
} from "../../../domain/index.ts";

export interface HistoryFiles {
  /** None if the folder does not exist. */
  names(dir: string): Promise<readonly string[]>;
  /** Undefined if the file does not exist. */
  read(path: string): Promise<string | undefined>;
  /** Creates the file and its folder if necessary. */
  append(path: string, text: string): Promise<void>;
  remove(path: string): Promise<void>;
}

/** Readings by subject. A subject has neither tabs nor line breaks. */
export type Readings = ReadonlyMap<string, ResourceUse>;

const segmentAt = (range: HistoryRange, at: number): number =>
  Math.floor(at / HISTORY_SPANS[range].spanS);

const isAmount = (value: unknown): value is number | null =>
  value === null || (typeof value === "number" && value >= 0 && Number.isFinite(value));

/** Further values at the end are ignored, so that the list can grow. */
function parsePoint(text: string): HistoryPoint | undefined {
  try {
    const row: unknown = JSON.parse(text);
    if (!Array.isArray(row) || !row.every(isAmount)) return undefined;
    const [at, ...values] = row;
    if (!Number.isSafeInteger(at) || values.length < USE_FIELDS.length) return undefined;
    return { at: Number(at), ...toUse((_field, index) => values[index] ?? null) };
  } catch {
    return undefined;
  }
}

export class HistoryLog {
  readonly #files: HistoryFiles;
  readonly #dir: string;
  readonly #segments = new Map<HistoryRange, number>();

  constructor(files: HistoryFiles, dir: string) {
    this.#files = files;
    this.#dir = dir;
  }

  /** @param at in seconds since the epoch */
  async append(range: HistoryRange, at: number, readings: Readings): Promise<void> {
    const segment = segmentAt(range, at);
    if (this.#segments.get(range) !== segment) await this.#dropOld(range, segment);
    // Each line begins with its break, so that a cut line does not damage the next.
    const lines = [...readings].map(
      ([subject, use]) =>
        `\n${subject}\t${JSON.stringify([at, ...USE_FIELDS.map((field) => use[field])])}`,
    );
    await this.#files.append(this.#path(range, segment), lines.join(""));
  }

  /** Returns the points of each subject in the hour or day of `now`, and in the previous one. */
  async read(
    range: HistoryRange,
    now: number,
    subjects: readonly string[],
  ): Promise<HistoryPoint[][]> {
    const current = segmentAt(range, now);
    const texts = await Promise.all(
      [current - 1, current].map((segment) => this.#files.read(this.#path(range, segment))),
    );
    return subjects.map((subject) =>
      texts.flatMap((text = "") =>
        text
          .split(`\n${subject}\t`)
          .slice(1)
          .flatMap((rest) => parsePoint(rest.split("\n", 1)[0] ?? "") ?? []),
      ),
    );
  }

  #path(range: HistoryRange, segment: number): string {
    return join(this.#dir, `${range}-${segment}.log`);
  }

  /** Keeps the nearest other file, so that a clock that is wrong for a while loses little. */
  async #dropOld(range: HistoryRange, current: number): Promise<void> {
    const pattern = new RegExp(`^${range}-(\\d+)\\.log$`);
    const others = (await this.#files.names(this.#dir))
      .flatMap((name) => pattern.exec(name)?.[1] ?? [])
      .map(Number)
      .filter((segment) => segment !== current)
      .sort((a, b) => Math.abs(a - current) - Math.abs(b - current) || a - b);
    for (const segment of others.slice(1)) await this.#files.remove(this.#path(range, segment));
    this.#segments.set(range, current);
  }
}
