/**
 * The audit log of one node: append-only rows, each with the hash of the previous one, so that
 * changing, removing or inserting a row is detectable. Truncation is detectable only against heads
 * that other nodes have recorded. When old rows are dropped, a new row records which, and their
 * last hash.
 */
import { hash } from "node:crypto";
import {
  AppError,
  matchesAudit,
  sortKeys,
  timestampNow,
  type AuditFilter,
  type AuditHead,
  type Clock,
  type LocalTable,
} from "../domain/index.ts";

export interface AuditInput {
  /** Token name, `socket`, or peer. */
  readonly actor: string;
  readonly request_id: string;
  readonly action: string;
  readonly subject: string;
  /** `ok`, or an error code. */
  readonly result: string;
  readonly details?: Readonly<Record<string, unknown>>;
}

export interface AuditRow extends AuditInput {
  readonly sequence: number;
  /** RFC 3339. */
  readonly at: string;
  /** Hash of the previous row; 64 zeros for the first. */
  readonly previous: string;
  /** SHA-256 of the rest of the row, with its keys sorted. */
  readonly hash: string;
}

export type AuditVerdict =
  | {
      readonly intact: true;
      readonly rows: number;
      readonly head: string;
      /** Rows without a hash, from before the chain. */
      readonly unchained?: number;
    }
  | { readonly intact: false; readonly sequence: number; readonly reason: string };

export interface AuditSlice {
  readonly rows: readonly AuditRow[];
  /** Sequence and time of the last row that was scanned. */
  readonly reached: number;
  readonly reached_at: string;
  /** There may be more matching rows beyond `reached`. */
  readonly more: boolean;
  /** Sequence of the newest row. */
  readonly head: number;
}

export interface Audit {
  /** Resolves when the row is on disk. @throws AppError catalog_degraded, catalog_unavailable */
  append(input: AuditInput): Promise<AuditRow>;
  /**
   * Matching rows before sequence `before`, newest first, or after sequence `after`, oldest first.
   * Scans a limited number of rows.
   */
  search(
    filter: AuditFilter,
    range: { before?: number; after?: number; limit: number },
  ): Promise<AuditSlice>;
  /** Undefined while there are no rows. */
  head(): Promise<AuditHead | undefined>;
  /** @param noted heads of this log that other nodes have recorded at some time */
  verify(noted?: readonly Pick<AuditHead, "sequence" | "hash">[]): Promise<AuditVerdict>;
  /** Drops the oldest rows above `kept`, at least a hundredth at once. @returns how many */
  trim(kept: number): Promise<number>;
}

const START = "0".repeat(64);
/** Rows that one search scans: some tens of milliseconds. */
const SEARCHED = 20_000;
/** The clock may have been set back, so a few older rows do not end a search. */
const OLDER = 1_000;
const REMOVED_AT_ONCE = 1_000;
const TRIM = "audit.trim";
const rowKey = (sequence: number): string => String(sequence).padStart(16, "0");

const hashRow = (row: Omit<AuditRow, "hash">): string =>
  hash("sha256", JSON.stringify(sortKeys(row)), "hex");

const isAuditRow = (row: unknown): row is AuditRow =>
  typeof row === "object" &&
  row !== null &&
  "sequence" in row &&
  typeof row.sequence === "number" &&
  "hash" in row &&
  typeof row.hash === "string";

/**
 * Reports whether the row is not part of the chain, because it was written before rows were
 * chained.
 */
const isUnchained = (row: unknown): boolean =>
  typeof row === "object" && row !== null && !("hash" in row) && !("previous" in row);

type Head = Pick<AuditRow, "sequence" | "hash" | "at">;

/**
 * @param table the catalog's `audit` table, which must have no other writer
 * @param remove deletes rows of the table in one batch
 */
export function createAudit(
  table: LocalTable,
  clock: Clock,
  remove: (keys: readonly string[]) => Promise<unknown> = async (keys) => {
    for (const key of keys) await table.delete(key);
  },
): Audit {
  let head: Promise<Head> | undefined;

  async function readHead(): Promise<Head> {
    for await (const [key, row] of table.range({ reverse: true, limit: 1 })) {
      if (isAuditRow(row)) return row;
      if (isUnchained(row)) return { sequence: Number(key), hash: START, at: "" };
      throw new AppError("catalog_corrupt", "the last audit row cannot be read");
    }
    return { sequence: 0, hash: START, at: "" };
  }

  const append = async (input: AuditInput): Promise<AuditRow> => {
    const before = head ?? readHead();
    const row = before.then(({ sequence, hash: previous }): AuditRow => {
      const rest = {
        ...input,
        sequence: sequence + 1,
        at: timestampNow(clock),
        previous,
      };
      return { ...rest, hash: hashRow(rest) };
    });
    head = row;
    try {
      const made = await row;
      await table.put(rowKey(made.sequence), made);
      return made;
    } catch (error) {
      // The row may or may not be on disk, so the next append reads the head again. Rows chained
      // to this one fail with it, and the last of them clears the head.
      if (head === row) head = undefined;
      throw error;
    }
  };

  return {
    append,
    async search(filter, range) {
      const { sequence: newest } = await readHead();
      return { ...(await searchRows(table, filter, range, newest)), head: newest };
    },
    async head() {
      const { sequence, hash: last, at } = await readHead();
      return sequence === 0 ? undefined : { sequence, hash: last, at };
    },
    verify: (noted = []) => verifyRows(table, noted),
    async trim(kept) {
      const { sequence: newest } = await readHead();
      const through = newest - kept;
      let oldest = newest + 1;
      for await (const [key] of table.range({ limit: 1 })) oldest = Number(key);
      if (through - oldest + 1 < Math.max(1, kept / 100)) return 0;
      const last = await table.get(rowKey(through));
      const details = { through, hash: isAuditRow(last) ? last.hash : START };
      // This row is durable first: without it, the missing rows would look like tampering.
      await append({
        actor: "daemon",
        request_id: "",
        action: TRIM,
        subject: "audit",
        result: "ok",
        details,
      });
      const keys: string[] = [];
      for await (const [key] of table.range()) {
        if (Number(key) > through) break;
        keys.push(key);
      }
      for (let first = 0; first < keys.length; first += REMOVED_AT_ONCE) {
        await remove(keys.slice(first, first + REMOVED_AT_ONCE));
      }
      return keys.length;
    },
  };
}

async function searchRows(
  table: LocalTable,
  filter: AuditFilter,
  { before, after, limit }: { before?: number; after?: number; limit: number },
  newest: number,
): Promise<Omit<AuditSlice, "head">> {
  const reverse = after === undefined;
  const from = after ?? before;
  const rows: AuditRow[] = [];
  let reached = from ?? newest + 1;
  let reached_at = "";
  let searched = 0;
  let older = 0;
  const start = from === undefined ? {} : { after: rowKey(from) };
  for await (const [key, row] of table.range({ reverse, ...start })) {
    if (rows.length === limit || searched++ === SEARCHED) {
      return { rows, reached, reached_at, more: true };
    }
    reached = Number(key);
    if (typeof row !== "object" || row === null || !("at" in row)) continue;
    const known = row as AuditRow;
    reached_at = known.at;
    if (matchesAudit(known, filter)) rows.push({ ...known, sequence: reached });
    else if (reverse && known.at < (filter.since ?? "") && ++older > OLDER) break;
  }
  return { rows, reached, reached_at, more: false };
}

interface Trimmed {
  readonly through: number;
  readonly hash: string;
}

function trimmedBy({ action, details }: AuditRow): Trimmed | undefined {
  const { through, hash: last } = details ?? {};
  return action === TRIM && typeof through === "number" && typeof last === "string"
    ? { through, hash: last }
    : undefined;
}

/** Reports whether a later row announced that everything before `first` would be dropped. */
const isAnnounced = (first: AuditRow, trims: readonly Trimmed[]): boolean =>
  trims.some(
    ({ through, hash: last }) =>
      through >= first.sequence || (through === first.sequence - 1 && last === first.previous),
  );

async function verifyRows(
  table: LocalTable,
  noted: readonly Pick<AuditHead, "sequence" | "hash">[],
): Promise<AuditVerdict> {
  const heads = new Map(noted.map((head) => [head.sequence, head.hash]));
  const trims: Trimmed[] = [];
  let unchained = 0;
  let first: AuditRow | undefined;
  let last: Pick<AuditRow, "sequence" | "hash"> = { sequence: 0, hash: START };
  const broken = (sequence: number, reason: string) =>
    ({ intact: false, sequence, reason }) as const;
  for await (const [key, row] of table.range()) {
    if (first === undefined && isUnchained(row)) {
      if (heads.has(Number(key))) return broken(Number(key), "the row has lost its hash");
      unchained++;
      last = { sequence: Number(key), hash: START };
      continue;
    }
    const isFirst = first === undefined && unchained === 0;
    const sequence = isFirst && isAuditRow(row) ? row.sequence : last.sequence + 1;
    if (!isAuditRow(row) || row.sequence !== sequence || key !== rowKey(sequence)) {
      return broken(sequence, "the row is missing or unreadable");
    }
    const { hash: stated, ...rest } = row;
    if (rest.previous !== last.hash && (!isFirst || sequence === 1)) {
      return broken(sequence, "the row does not follow the previous one");
    }
    if (hashRow(rest) !== stated) return broken(sequence, "the row was changed");
    if ((heads.get(sequence) ?? stated) !== stated) {
      return broken(sequence, "other nodes have noted another row here");
    }
    first ??= row;
    const trimmed = trimmedBy(row);
    if (trimmed !== undefined) trims.push(trimmed);
    last = row;
  }
  if (first !== undefined && unchained === 0 && first.sequence > 1 && !isAnnounced(first, trims)) {
    return broken(1, `the rows before ${first.sequence} are missing`);
  }
  const highest = Math.max(0, ...heads.keys());
  if (highest > last.sequence) {
    const reason = `the end is missing: other nodes have noted row ${highest}`;
    return broken(last.sequence + 1, reason);
  }
  const verdict = { intact: true, rows: last.sequence, head: last.hash } as const;
  return unchained === 0 ? verdict : { ...verdict, unchained };
}
