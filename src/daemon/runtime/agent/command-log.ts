/**
 * The log of a sandbox's command in the sandbox's folder. It has a bounded size: of two files the
 * older one is dropped when the newer one is full. Their names contain their first position.
 */
import { open, readFile, readdir, rm, writeFile, type FileHandle } from "node:fs/promises";
import { join } from "node:path";
import type { LogPart } from "../../../domain/index.ts";

const PART_BYTES = 1_048_576;
const NAME = /^command-(\d+)\.log$/;
const partName = (position: number): string => `command-${position}.log`;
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
  const parts = await Promise.all(
    starts.map((start) => readFile(join(dir, partName(start))).catch(() => Buffer.alloc(0))),
  );
  return { position: starts[0] ?? 0, bytes: Buffer.concat(parts) };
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
      log.#end = start + (await log.#file.stat()).size;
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

  /** `end`, as the guest counts. */
  get guestEnd(): number {
    return Math.max(0, this.#end - this.#offset);
  }

  /** Resolves when the part is written. A full disk loses it, but not the sandbox. */
  append(guestPosition: number, bytes: Buffer): Promise<void> {
    const position = guestPosition + this.#offset;
    // The guest keeps only the last part of its log, and a new connection may repeat some of it.
    const known = Math.max(0, this.#end - position);
    const part = { position: Math.max(position, this.#end), bytes: bytes.subarray(known) };
    if (part.bytes.length === 0) return Promise.resolve();
    this.#end = part.position + part.bytes.length;
    for (const listener of this.#listeners) listener(part);
    this.#writing = this.#writing.then(() => this.#write(part)).catch(() => undefined);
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

  async #write({ position, bytes }: { position: number; bytes: Uint8Array }): Promise<void> {
    if (this.#isClosed) return;
    const isGap = this.#file === undefined || position - this.#start > PART_BYTES;
    if (isGap) {
      await this.#file?.close();
      this.#file = await open(join(this.#path(), partName(position)), "a", 0o640);
      this.#start = position;
      for (const old of (await partsIn(this.#path())).slice(0, -2)) {
        await rm(join(this.#path(), partName(old)), { force: true });
      }
    }
    await this.#file?.write(bytes);
  }
}
