/**
 * The log of a sandbox's command in the sandbox's folder. It has a bounded size: of two files the
 * older one is dropped when the newer one is full. Their names contain their first position.
 * Each has a file of marks beside it, with lines of offset, source and time.
 */
import {
  type FileHandle,
  appendFile,
  open,
  readFile,
  readdir,
  rm,
  stat,
  writeFile,
} from "node:fs/promises";
import { join } from "node:path";
import type { LogMark, LogOrigin, LogPart } from "../../../domain/index.ts";

const PART_BYTES = 1_048_576;
const NAME = /^command-(\d+)\.log$/;
const partName = (position: number): string => `command-${position}.log`;
const marksName = (position: number): string => `command-${position}.marks`;
/** Output within this time shares a mark. */
const MARK_MS = 10;
/** Bounds the marks of a part, and the time to read them. */
const MAX_MARK_BYTES = 524_288;
/** Has the position at which the log of a guest that was booted again begins. */
const OFFSET_FILE = "command-offset";

async function partsIn(dir: string): Promise<number[]> {
  const names = await readdir(dir).catch((): string[] => []);
  const starts = names.flatMap((name) => NAME.exec(name)?.[1] ?? []);
  return starts.map(Number).sort((a, b) => a - b);
}

/** Reads what is kept. Also works for a sandbox that has ended. */
export async function readCommandLog(dir: string): Promise<LogPart> {
  const starts = await partsIn(dir);
  const read = (name: string) => readFile(join(dir, name)).catch(() => Buffer.alloc(0));
  const parts: Buffer[] = [];
  const marks: LogMark[] = [];
  let before = 0;
  for (const start of starts) {
    // In this order, because a mark is written before its bytes.
    const part = await read(partName(start));
    const lines = (await read(marksName(start))).toString();
    for (const [, from, source, time] of lines.matchAll(
      /^(\d+) (stdout|stderr|kernel) (\d{1,14});$/gm,
    )) {
      const offset = before + Number(from);
      // After a power cut, there may be marks of bytes that were lost.
      while ((marks.at(-1)?.offset ?? -1) >= offset) marks.pop();
      marks.push({ offset, source: source as LogMark["source"], atMs: Number(time) });
    }
    parts.push(part);
    before += part.length;
  }
  return { position: starts[0] ?? 0, bytes: Buffer.concat(parts), marks };
}

/** Appends the log of a guest that counts from 0 again to the log in the folder. */
export async function continueCommandLog(dir: string): Promise<void> {
  const log = await CommandLog.open(dir);
  await log.close();
  // The file may be a link to that of the sandbox's earlier folder.
  await rm(join(dir, OFFSET_FILE), { force: true });
  await writeFile(join(dir, OFFSET_FILE), String(log.end), { mode: 0o640 });
}

export class CommandLog {
  /** The folder's descriptor, because a rollback renames the folder. */
  readonly #folder: FileHandle;
  readonly #listeners = new Set<(part: LogPart) => void>();
  #file: FileHandle | undefined;
  #start = 0;
  /** Sizes of the current part and of its marks. */
  #sizes = { bytes: 0, marks: 0 };
  #lastMark: LogOrigin | undefined;
  #end = 0;
  #offset = 0;
  #writing: Promise<void> = Promise.resolve();
  #isClosed = false;

  private constructor(folder: FileHandle) {
    this.#folder = folder;
  }

  static async open(dir: string): Promise<CommandLog> {
    const log = new CommandLog(await open(dir));
    const start = (await partsIn(dir)).at(-1);
    if (start === undefined) return log;
    try {
      log.#offset = Number(await readFile(join(dir, OFFSET_FILE), "utf8").catch(() => 0)) || 0;
      log.#file = await open(join(dir, partName(start)), "a", 0o640);
      log.#start = start;
      const marks = await stat(join(dir, marksName(start))).catch(() => undefined);
      log.#sizes = { bytes: (await log.#file.stat()).size, marks: marks?.size ?? 0 };
      log.#end = start + log.#sizes.bytes;
      return log;
    } catch (error) {
      await log.close();
      throw error;
    }
  }

  /** Position after everything that is written or being written. */
  get end(): number {
    return this.#end;
  }

  /** Resolves when everything up to `end` is written. */
  get written(): Promise<void> {
    return this.#writing;
  }

  /** `end`, as the guest counts. */
  get guestEnd(): number {
    return Math.max(0, this.#end - this.#offset);
  }

  /** Resolves when the part is written. A full disk loses it, but not the sandbox. */
  append(guestPosition: number, bytes: Buffer, origin: LogOrigin): Promise<void> {
    const position = guestPosition + this.#offset;
    // The guest keeps only the last part of its log, and a new connection may repeat some of it.
    const known = Math.max(0, this.#end - position);
    const part = {
      position: Math.max(position, this.#end),
      bytes: bytes.subarray(known),
      marks: [{ offset: 0, ...origin }],
    };
    if (part.bytes.length === 0) return Promise.resolve();
    this.#end = part.position + part.bytes.length;
    for (const listener of this.#listeners) listener(part);
    this.#writing = this.#writing.then(() => this.#write(part, origin)).catch(() => undefined);
    return this.#writing;
  }

  onPart(listener: (part: LogPart) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async read(): Promise<LogPart> {
    await this.#writing;
    return readCommandLog(this.#path());
  }

  async close(): Promise<void> {
    await this.#writing;
    if (this.#isClosed) return;
    this.#isClosed = true;
    // A failing disk reports lost writes here. They cost the log, as in `append`.
    await Promise.allSettled([this.#file?.close(), this.#folder.close()]);
  }

  #path(): string {
    return `/proc/self/fd/${this.#folder.fd}`;
  }

  async #write({ position, bytes }: LogPart, { source, atMs }: LogOrigin): Promise<void> {
    if (this.#isClosed) return;
    const isFull = position - this.#start > PART_BYTES || this.#sizes.marks > MAX_MARK_BYTES;
    if (this.#file === undefined || isFull) {
      await this.#file?.close();
      this.#file = await open(join(this.#path(), partName(position)), "a", 0o640);
      this.#start = position;
      this.#sizes = { bytes: 0, marks: 0 };
      this.#lastMark = undefined;
      for (const old of (await partsIn(this.#path())).slice(0, -2)) {
        await rm(join(this.#path(), marksName(old)), { force: true });
        await rm(join(this.#path(), partName(old)), { force: true });
      }
    }
    if (this.#lastMark?.source !== source || Math.abs(atMs - this.#lastMark.atMs) >= MARK_MS) {
      // The line break comes first, to end a line that a full disk has cut off.
      const line = `\n${this.#sizes.bytes} ${source} ${Math.round(atMs)};`;
      await appendFile(join(this.#path(), marksName(this.#start)), line, { mode: 0o640 });
      this.#sizes.marks += line.length;
      this.#lastMark = { source, atMs };
    }
    this.#sizes.bytes += (await this.#file.write(bytes)).bytesWritten;
  }
}
