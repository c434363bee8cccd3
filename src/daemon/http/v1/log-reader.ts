/** Reads a sandbox's log in order, with bounded memory: the stored output, then the new output. */
import {
  AppError,
  type Clock,
  type LogPage,
  type LogPart,
  type LogSegment,
  type LogTail,
  splitLog,
  toGapNotice,
} from "../../../domain/index.ts";

const NEWLINE = 10;
/** New output that may wait for a reader. A slower reader gets the older output from the disk. */
const MAX_WAITING_BYTES = 16 * 1_048_576;
/** A start or a resume replaces the sandbox's folder, which hides the log for a moment. */
const RETRY = { times: 10, pauseMs: 100 };

const findEnd = ({ position, bytes }: LogPart): number => position + bytes.length;

/** A small part takes more memory than its bytes. */
const weigh = ({ bytes }: LogPart): number => bytes.length + 256;

/** Keeps what is between the two positions. */
const clip = (segments: readonly LogSegment[], from: number, to = Infinity): LogSegment[] =>
  segments
    .filter((segment) => findEnd(segment) > from && segment.position < to)
    .map(({ source, atMs, position, bytes }) => ({
      source,
      atMs,
      position: Math.max(position, from),
      bytes: bytes.subarray(Math.max(0, from - position), to - position),
    }));

interface LogReaderDeps {
  readonly clock: Pick<Clock, "sleep">;
  readonly readPage: (page: LogPage) => Promise<LogTail>;
  /** The time of bytes without a mark. */
  readonly defaultMs: number;
  readonly withKernel: boolean;
  /** Adds a notice where the log has dropped output that a slow reader has not got. */
  readonly notesGaps: boolean;
}

export class LogReader {
  readonly #deps: LogReaderDeps;
  readonly #waiting = new Set<LogPart>();
  #waitingBytes = 0;
  /** The end of the last part for which there was no room. */
  #droppedTo = 0;
  #storedTo = 0;
  #readTo = 0;

  constructor(deps: LogReaderDeps) {
    this.#deps = deps;
  }

  get hasNew(): boolean {
    return this.#waiting.size > 0;
  }

  add(part: LogPart): void {
    this.#waiting.add(part);
    this.#waitingBytes += weigh(part);
    for (const oldest of this.#waiting) {
      if (this.#waitingBytes <= MAX_WAITING_BYTES) return;
      this.#remove(oldest);
      this.#droppedTo = findEnd(oldest);
    }
  }

  /** Returns the position of the last lines. An unfinished last line counts as a line. */
  async findLastLines(tail: LogTail, count: number): Promise<number> {
    if (count === 0) return findEnd(tail);
    let [left, isLast] = [count, true];
    for (let page = tail; ; page = await this.#deps.readPage({ before: page.position })) {
      for (const { position, bytes } of this.#split(page).reverse()) {
        for (let at = bytes.length - (isLast ? 2 : 1); at >= 0; at--)
          if (bytes[at] === NEWLINE && --left === 0) return position + at + 1;
        isLast = false;
      }
      if (page.hasEarlier !== true) return 0;
    }
  }

  /**
   * Returns where a read from that position begins, and how many of the wanted bytes are gone.
   * @param sinceMs earlier output is not wanted
   */
  async findStart(tail: LogTail, from: number, sinceMs = 0) {
    const oldest = tail.hasEarlier === true ? await this.#deps.readPage({ from: 0 }) : tail;
    const start = Math.max(from, oldest.position);
    const isWanted = (oldest.marks?.[0]?.atMs ?? Infinity) >= sinceMs;
    return { start, droppedBytes: isWanted ? start - from : 0 };
  }

  /** Yields the log from that position to the end of `tail`. */
  async *readStored(tail: LogTail, from: number): AsyncGenerator<LogSegment[]> {
    this.#storedTo = this.#readTo = findEnd(tail);
    if (tail.hasEarlier === true) yield* this.#readPages(from, tail.position);
    yield clip(this.#split(tail), from);
  }

  /** Yields what was added after the stored output, until nothing waits. */
  async *readNew(): AsyncGenerator<LogSegment[]> {
    for (const part of this.#waiting) {
      this.#remove(part);
      const droppedTo = this.#droppedTo;
      this.#droppedTo = 0;
      yield* this.#readPages(this.#readTo, droppedTo);
      this.#readTo = Math.max(this.#storedTo, findEnd(part));
      yield clip(this.#split(part), this.#storedTo);
    }
  }

  /** Skips what the log has dropped meanwhile. @throws AppError if the log is gone */
  async *#readPages(from: number, to: number): AsyncGenerator<LogSegment[]> {
    for (let [next, misses] = [from, 0]; next < to;) {
      const page = await this.#deps.readPage({ from: next });
      if (page.bytes.length > 0) {
        const missing = Math.min(page.position, to) - next;
        if (missing > 0 && this.#deps.notesGaps) {
          const bytes = Buffer.from(toGapNotice(missing));
          const atMs = page.marks?.[0]?.atMs ?? this.#deps.defaultMs;
          yield [{ source: "kernel", atMs, position: next, bytes }];
        }
        yield clip(this.#split(page), next, to);
        [next, misses] = [findEnd(page), 0];
      } else if (++misses <= RETRY.times) await this.#deps.clock.sleep(RETRY.pauseMs);
      else throw new AppError("sandbox_unavailable", "the log was removed while it was being read");
    }
  }

  #split(part: LogPart): LogSegment[] {
    const { defaultMs, withKernel } = this.#deps;
    return splitLog(part, defaultMs).filter(({ source }) => withKernel || source !== "kernel");
  }

  #remove(part: LogPart): void {
    this.#waiting.delete(part);
    this.#waitingBytes -= weigh(part);
  }
}
