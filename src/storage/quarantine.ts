/**
 * Quarantines unreadable rows unchanged, so that no data is lost and the node keeps running. Each
 * still counts as a record of its id until a readable row replaces it or the id is deleted.
 */
import {
  errorText,
  supersedes,
  type Clock,
  type Entry,
  type Log,
  type QuarantinedRow,
} from "../domain/index.ts";
import type { Database, Operation } from "./database.ts";
import { entryCodec, isEntryKind, jsonCodec } from "./codec.ts";
import type { HeldEntries } from "./held.ts";
import {
  SPACES,
  TABLE_SPACES,
  parseEntryKey,
  keyWithoutSpace,
  spaceKey,
  spaceRange,
} from "./spaces.ts";

interface QuarantineEntry extends QuarantinedRow {
  /** Its key in quarantine; `key` is the original one. */
  readonly at: string;
  readonly key: string;
  readonly text: string;
  /** Set when the node has dropped its replicated entries since: the row is never restored. */
  readonly isForgotten: boolean;
}

interface StoredQuarantineEntry {
  readonly reason: string;
  readonly at: number;
  readonly key: string;
  readonly base64: string;
  readonly forgotten?: true;
}

const TABLES = new Map(Object.entries(TABLE_SPACES).map(([name, space]) => [space, name]));
const keySpace = (key: string): string => key.slice(0, 2);

export class Quarantine {
  readonly #options: { database: Database; clock: Clock; log: Log };
  /** Rows by original key; the same key may have been quarantined more than once. */
  #rows = new Map<string, QuarantineEntry[]>();
  /** Original keys that hold a row again. */
  readonly #replaced = new Set<string>();

  constructor(options: { database: Database; clock: Clock; log: Log }) {
    this.#options = options;
  }

  /** Number of quarantined rows, those of earlier runs included. */
  get count(): number {
    return [...this.#rows.values()].reduce((sum, rows) => sum + rows.length, 0);
  }

  async load(): Promise<void> {
    const { database } = this.#options;
    this.#rows = new Map();
    this.#replaced.clear();
    for await (const page of database.pages(spaceRange(SPACES.quarantine))) {
      for (const [at, text] of page) {
        const stored = jsonCodec.decode(text) as StoredQuarantineEntry;
        this.#add(toQuarantineEntry(at, stored));
        if ((await database.get(stored.key)) !== undefined) this.#replaced.add(stored.key);
      }
    }
  }

  /** Returns the operations that move the row to quarantine; the caller writes them. */
  async operations(key: string, error: unknown): Promise<Operation[]> {
    const { database, clock, log } = this.#options;
    const bytes = (await database.getBytes(key)) ?? new Uint8Array();
    const at = clock.now();
    const reason = errorText(error);
    log.error("a stored record cannot be read and is quarantined", {
      key: key.replaceAll("\0", "/"),
      reason,
    });
    const value: StoredQuarantineEntry = {
      reason,
      at,
      key,
      base64: Buffer.from(bytes).toString("base64"),
    };
    const target = spaceKey(SPACES.quarantine, `${String(at).padStart(16, "0")}\0${key}`);
    this.#add(toQuarantineEntry(target, value));
    this.#replaced.delete(key);
    return [
      { type: "put", key: target, value: jsonCodec.encode(value) },
      { type: "del", key },
    ];
  }

  /** Quarantined rows that no readable row has replaced. */
  *open(held: HeldEntries): Iterable<QuarantinedRow> {
    for (const [key, rows] of this.#rows) {
      const newest = rows.at(-1);
      if (newest === undefined || this.#replaced.has(key)) continue;
      if (newest.owner !== undefined && isHeld(held, newest)) continue;
      yield newest;
    }
  }

  /**
   * Returns operations for the same batch: deleting a row also deletes its copies in quarantine.
   * Writing a row only marks them as replaced, once `followed` is called.
   */
  follow(operations: readonly Operation[]): Operation[] {
    return this.#touched(operations).flatMap(({ rows, isDeletion }) =>
      isDeletion ? rows.map(({ at }) => ({ type: "del" as const, key: at })) : [],
    );
  }

  /** Updates memory after the operations, with those that `follow` returned, are on disk. */
  followed(operations: readonly Operation[]): void {
    for (const { key, isDeletion } of this.#touched(operations)) {
      if (isDeletion) this.#rows.delete(key);
      else this.#replaced.add(key);
    }
  }

  /** Operations on keys that have rows in quarantine, except those that move a row there. */
  #touched(operations: readonly Operation[]) {
    if (this.#rows.size === 0) return [];
    const written = new Set(operations.flatMap(({ type, key }) => (type === "put" ? [key] : [])));
    return operations.flatMap((operation) => {
      const { key } = operation;
      const rows = this.#rows.get(key) ?? [];
      const isMoved = operation.type === "del" && rows.some(({ at }) => written.has(at));
      if (rows.length === 0 || isMoved) return [];
      return [{ key, rows, isDeletion: operation.type === "del" || isTombstone(operation) }];
    });
  }

  /** Returns operations that drop an id's rows in quarantine for good; none when it has none. */
  drop(kind: string, id: string): Operation[] {
    const rows = [...this.#rows.values()]
      .flat()
      .filter((row) => row.kind === kind && row.id === id);
    for (const { key } of rows) this.#rows.delete(key);
    return rows.map(({ at }) => ({ type: "del", key: at }));
  }

  /**
   * Entries and local rows that this release can read, though the release that quarantined them
   * could not.
   */
  restorable(held: HeldEntries): { entries: Entry[]; operations: Operation[] } {
    const entries: Entry[] = [];
    const operations: Operation[] = [];
    for (const [key, rows] of [...this.#rows]) {
      const newest = rows.at(-1);
      if (newest === undefined || newest.isForgotten || this.#replaced.has(key)) continue;
      const restored = readAgain(newest);
      if (restored === undefined) continue;
      if (restored !== "row" && !supersedes(restored, held.get(restored)?.entry)) continue;
      if (restored !== "row") entries.push(restored);
      else operations.push({ type: "put", key, value: newest.text });
      operations.push(...rows.map(({ at }) => ({ type: "del" as const, key: at })));
      this.#rows.delete(key);
      this.#options.log.info("a quarantined record can be read again and is restored", {
        key: key.replaceAll("\0", "/"),
      });
    }
    return { entries, operations };
  }

  #add(entry: QuarantineEntry): void {
    const rows = this.#rows.get(entry.key) ?? [];
    this.#rows.set(entry.key, [...rows.filter(({ at }) => at !== entry.at), entry]);
  }
}

/**
 * Marks rows of a node that drops its replicated entries: kept for an operator, and never restored.
 */
export async function forgetQuarantined(
  database: Database,
  spaces: ReadonlySet<string>,
): Promise<void> {
  for await (const page of database.pages(spaceRange(SPACES.quarantine))) {
    const operations = page.flatMap(([at, text]): Operation[] => {
      const stored = jsonCodec.decode(text) as StoredQuarantineEntry;
      if (!spaces.has(keySpace(stored.key)) || stored.forgotten === true) return [];
      return [{ type: "put", key: at, value: jsonCodec.encode({ ...stored, forgotten: true }) }];
    });
    await database.batch(operations, { sync: true });
  }
}

function toQuarantineEntry(
  at: string,
  { key, reason, base64, forgotten, ...rest }: StoredQuarantineEntry,
): QuarantineEntry {
  const text = Buffer.from(base64, "base64").toString("utf8");
  const since = new Date(rest.at).toISOString();
  const common = { at, key, reason, since, text, isForgotten: forgotten === true };
  const [kind, id, owner] = (keySpace(key) === SPACES.entry && parseEntryKey(key)) || [];
  if (kind !== undefined && id !== undefined && owner !== undefined) {
    return { ...common, kind, id, owner };
  }
  return {
    ...common,
    kind: TABLES.get(keySpace(key) as never) ?? "unknown",
    id: keyWithoutSpace(key),
  };
}

function isHeld(held: HeldEntries, { kind, id, owner = "" }: QuarantinedRow): boolean {
  return isEntryKind(kind) && held.get({ kind, id, owner }) !== undefined;
}

function isTombstone({ key, ...operation }: Operation): boolean {
  if (keySpace(key) !== SPACES.entry || operation.type === "del") return false;
  const [kind = ""] = parseEntryKey(key) ?? [];
  return isEntryKind(kind) && entryCodec(kind).decode(operation.value).value === undefined;
}

function readAgain({ kind, id, owner, text }: QuarantineEntry): Entry | "row" | undefined {
  try {
    if (owner !== undefined && isEntryKind(kind)) {
      const { sequence: _previous, ...row } = entryCodec(kind).decode(text);
      return { owner, kind, id, ...row };
    }
    if (!Object.hasOwn(TABLE_SPACES, kind)) return undefined;
    jsonCodec.decode(text);
    return "row";
  } catch {
    return undefined;
  }
}
