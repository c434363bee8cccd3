/**
 * Shares descriptors between reads. Each is closed soon after it was opened, however busy it is,
 * because a removed file keeps its space until then.
 */
import { realClock as clock } from "../../system/clock.ts";

const KEEP_MS = 2_000;

interface Closable {
  close(): unknown;
}

interface OpenFile<File> {
  readonly file: Promise<File>;
  readonly timer: { cancel(): void };
  /** The reads under way, and one more while new reads may use the file. */
  users: number;
}

export class OpenFiles<Key, File extends Closable> {
  readonly #open: (key: Key) => Promise<File>;
  readonly #files = new Map<Key, OpenFile<File>>();

  constructor(open: (key: Key) => Promise<File>) {
    this.#open = open;
  }

  /** After a failure, the next call opens the file again. @throws errors of `open` and `work` */
  async use<T>(key: Key, work: (file: File) => Promise<T>): Promise<T> {
    const opened = this.#files.get(key) ?? this.#add(key);
    opened.users++;
    try {
      return await work(await opened.file);
    } catch (error) {
      if (this.#files.get(key) === opened) this.drop(key);
      throw error;
    } finally {
      this.#release(opened);
    }
  }

  /** Makes the next call open the file again. */
  drop(key: Key): void {
    const opened = this.#files.get(key);
    if (opened === undefined) return;
    this.#files.delete(key);
    opened.timer.cancel();
    this.#release(opened);
  }

  #add(key: Key): OpenFile<File> {
    const file = this.#open(key);
    const opened = { file, timer: clock.after(KEEP_MS, () => this.drop(key)), users: 1 };
    this.#files.set(key, opened);
    return opened;
  }

  #release(opened: OpenFile<File>): void {
    if (--opened.users === 0) opened.file.then((file) => file.close()).catch(() => undefined);
  }
}
