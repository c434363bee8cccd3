/**
 * The few operations that the catalog needs from a sorted key-value store, and LevelDB behind them.
 * `openCatalog` accepts another store of the same interface: tests use one in memory.
 */
import { open, readdir, realpath, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { Level } from "level";
import { AppError, isAppError, noneIfMissing, type Log } from "../domain/index.ts";
import { makeFolders, syncFolder } from "../system/durable.ts";
import { listLogs } from "./integrity/log-file.ts";
import { repairFiles } from "./integrity/repair.ts";
import { findLockingProcess } from "./lock.ts";

export type Operation =
  | { readonly type: "put"; readonly key: string; readonly value: string }
  | { readonly type: "del"; readonly key: string };

export interface KeyRange {
  readonly gte?: string;
  readonly gt?: string;
  readonly lt?: string;
  readonly reverse?: boolean;
  readonly limit?: number;
}

export type Row = readonly [key: string, value: string];

/** Names rows of an open database, which another thread may open with `multithreading`. */
export interface SharedRows {
  readonly path: string;
  readonly range: { readonly gte: string; readonly lt: string };
  /** Their approximate size on the disk. */
  readonly bytes: number;
}

export interface Database {
  /** May be called again after `close`. @throws AppError catalog_locked and others */
  open(): Promise<void>;
  close(): Promise<void>;
  get(key: string): Promise<string | undefined>;
  /** The raw bytes, for a value that is not valid text. */
  getBytes(key: string): Promise<Uint8Array | undefined>;
  /**
   * Applies all operations or none. With `sync`, they and all earlier batches are on the disk when
   * the call resolves. Calls must not overlap.
   */
  batch(operations: readonly Operation[], options: { sync: boolean }): Promise<void>;
  /** Rows in key order, in pages, from one snapshot of the database. */
  pages(range: KeyRange): AsyncIterable<readonly Row[]>;
  /** The other thread must close the database before this one does. */
  share?(range: SharedRows["range"]): Promise<SharedRows>;
  /** Releases the memory of files that were read. Nothing else may be in progress. */
  unmap?(): Promise<void>;
  /** Throws if the disk would refuse the writes that opening needs. */
  checkWritable(): Promise<void>;
}

const PAGE_ROWS = 1_000;
/** Most readers want a few rows, so the first page is short. */
const FIRST_PAGE_ROWS = 64;
const PAGE_BYTES = 256 * 1024;
/**
 * LevelDB maps each open file, and what was read of it counts as memory of the process. These are
 * its smallest settings: 64 files of 1 MiB.
 */
export const LEVEL_FILES = { maxOpenFiles: 74, maxFileSize: 1024 * 1024 };
/** Opening may turn a whole log (LevelDB's write buffer of 4 MiB) into a table file. */
const REOPEN_BYTES = 4.5 * 1024 * 1024;

/**
 * LevelDB drops replaced and deleted values only where it happens to merge files, and may keep many
 * times what is alive. After this many written bytes, and as many as were alive the last time,
 * everything is merged: that bounds the files, and writes each byte twice at most.
 */
const COMPACT_BYTES = 16 * 1024 * 1024;
/** Sorts after every key. */
const LAST_KEY = "\u{10FFFF}";

/**
 * `level` copies a batch's options into each operation, and then sets more fields. For a field that
 * the copy lacks, V8 makes a new hidden class each time, which only a full collection frees. With
 * all fields given here, a write takes a fifth of the time.
 */
const FIELDS = { type: "put", key: "", value: "", keyEncoding: "utf8", valueEncoding: "utf8" };
const FLUSHED = { sync: true, ...FIELDS };
const UNFLUSHED = { sync: false, ...FIELDS };

/** Methods of LevelDB that not all `Level` databases have. */
interface Compactable {
  compactRange(start: string, end: string): Promise<void>;
  approximateSize(start: string, end: string): Promise<number>;
}

/** Merges the files of a database in the background when enough was written. */
class Compactor {
  readonly #level: Compactable;
  readonly #repair: () => Promise<void>;
  #written = 0;
  #alive = 0;
  #running: Promise<void> | undefined;

  constructor(level: unknown, repair: () => Promise<void>) {
    this.#repair = repair;
    this.#level = level as Compactable;
  }

  wrote(operations: readonly Operation[]): void {
    for (const operation of operations) {
      if (operation.type === "put") this.#written += operation.value.length;
    }
    if (this.#running !== undefined || this.#written < Math.max(COMPACT_BYTES, this.#alive)) return;
    this.#written = 0;
    // A failure shows at the next write: LevelDB then refuses all of them.
    this.#running = this.#compact()
      .catch(() => undefined)
      .finally(() => (this.#running = undefined));
  }

  async #compact(): Promise<void> {
    // Merging would give damaged rows a new, valid checksum.
    await this.#repair();
    await this.#level.compactRange("", LAST_KEY);
    this.#alive = await this.#level.approximateSize("", LAST_KEY);
  }

  async idle(): Promise<void> {
    await this.#running;
  }
}

/**
 * Folders open in this process. LevelDB's lock would not refuse a second catalog here, because
 * threads share the database.
 */
const openHere = new Set<string>();

/**
 * When LevelDB begins a new log, it closes the old log without a flush, and a flushed write covers
 * only the new log. The old log is removed once its rows are in a flushed table.
 */
async function flushOlderLogs(dir: string): Promise<void> {
  for (const name of listLogs(await readdir(dir)).slice(0, -1))
    await syncFolder(join(dir, name)).catch(noneIfMissing);
}

export async function levelDatabase(dir: string, log?: Log): Promise<Database> {
  await makeFolders(dir, 0o700);
  await syncFolder(dirname(dir));
  const path = await realpath(dir);
  let level: Level | undefined;
  let compactor: Compactor | undefined;
  let hasUnflushed = false;
  const opened = (): Level => {
    if (level === undefined) throw new AppError("catalog_unavailable");
    return level;
  };
  return {
    async open() {
      if (level !== undefined) return;
      if (openHere.has(path)) throw locked(path, "this process");
      openHere.add(path);
      try {
        await repairFiles(path, log);
        const fresh = new Level(path, { ...LEVEL_FILES, multithreading: true });
        await fresh.open();
        level = fresh;
        compactor = new Compactor(fresh, () => repairFiles(path, log, true));
      } catch (error) {
        openHere.delete(path);
        throw await openError(path, error);
      }
    },
    async close() {
      const closing = level;
      level = undefined;
      if (closing === undefined) return;
      await compactor?.idle();
      await closing.close();
      openHere.delete(path);
    },
    get: async (key) => await opened().get(key),
    getBytes: async (key) => await opened().get<string, Uint8Array>(key, { valueEncoding: "view" }),
    async batch(operations, { sync }) {
      await opened().batch([...operations], sync ? FLUSHED : UNFLUSHED);
      if (sync && hasUnflushed) await flushOlderLogs(path);
      hasUnflushed = !sync;
      compactor?.wrote(operations);
    },
    async *pages(range) {
      yield* readPages(opened(), range);
    },
    async share(range) {
      const bytes = await (opened() as unknown as Compactable).approximateSize(range.gte, range.lt);
      return { path, range, bytes };
    },
    async unmap() {
      await compactor?.idle();
      await opened().close();
      await opened().open();
    },
    checkWritable: () => writeProbe(join(path, "space-probe")),
  };
}

/**
 * Pages grow with the rows that were read, because most callers stop early. A closed iterator keeps
 * its last page, outside the heap, until the next full collection.
 */
const pageRows = (read: number): number => Math.min(PAGE_ROWS, FIRST_PAGE_ROWS + (read >> 3));

/** From the second page on, LevelDB's thread reads the next page while the caller works. */
async function* readPages(level: Level, range: KeyRange): AsyncIterable<readonly Row[]> {
  const options = { ...range, highWaterMarkBytes: PAGE_BYTES };
  const iterator = level.iterator(options);
  try {
    const first = await iterator.nextv(FIRST_PAGE_ROWS);
    if (first.length === 0) return;
    yield first;
    let read = 0;
    for (let rows = await iterator.nextv(pageRows(read)); rows.length > 0;) {
      const next = iterator.nextv(pageRows((read += rows.length)));
      // The caller may stop before it requests that page.
      next.catch(() => undefined);
      yield rows;
      rows = await next;
    }
  } finally {
    await iterator.close();
  }
}

async function writeProbe(path: string): Promise<void> {
  const file = await open(path, "w", 0o600);
  try {
    await file.writeFile(Buffer.alloc(REOPEN_BYTES, 1));
    await file.sync();
  } finally {
    await file.close();
    await rm(path, { force: true });
  }
}

const locked = (dir: string, locker: string, cause?: unknown): AppError =>
  new AppError("catalog_locked", `the catalog ${dir} is held by ${locker}`, { cause });

const getErrorCode = (error: unknown): string =>
  error instanceof Error && "code" in error && typeof error.code === "string" ? error.code : "";

async function openError(dir: string, error: unknown): Promise<AppError> {
  if (isAppError(error)) return error;
  const cause = error instanceof Error && error.cause !== undefined ? error.cause : error;
  const code = getErrorCode(cause);
  if (code === "LEVEL_LOCKED") {
    const locker = await findLockingProcess(dir);
    if (locker === undefined) return locked(dir, "another process", cause);
    const { pid, commandLine } = locker;
    return new AppError(
      "catalog_locked",
      `the catalog ${dir} is held by process ${pid}${commandLine && ` (${commandLine})`}`,
      { cause, meta: { holder: { pid, command_line: commandLine } } },
    );
  }
  if (code === "LEVEL_CORRUPTION") {
    return new AppError("catalog_corrupt", `the catalog ${dir} is damaged`, { cause });
  }
  if (code === "LEVEL_IO_ERROR") {
    return new AppError("catalog_degraded", `the disk refuses the catalog ${dir}`, { cause });
  }
  return new AppError("catalog_unavailable", `the catalog ${dir} cannot be opened`, { cause });
}
