/**
 * Reads the files of a command's log, a page at a time. The name of each part contains its first
 * position. Each has a file of marks beside it, with lines of offset, source and time.
 */
import { open, readdir, stat } from "node:fs/promises";
import { join } from "node:path";
import {
  type LogMark,
  type LogPage,
  type LogPart,
  type LogTail,
  isNoFile,
} from "../../domain/index.ts";

const NAME = /^command-(\d+)\.log$/;
export const partName = (position: number): string => `command-${position}.log`;
export const marksName = (position: number): string => `command-${position}.marks`;
const MARK = /\n(\d+) (stdout|stderr|kernel) (\d{1,14});/g;
/** Bounds the output of a page, and also its marks. */
const PAGE_BYTES = 262_144;
/** Holds many marks. */
const PROBE_BYTES = 4_096;
/** Bounds what is read at once. Readers get the earlier output in pages. */
const MAX_TAIL = { bytes: 2_359_296, marks: 50_000 };

export interface StoredPart {
  readonly start: number;
  bytes: number;
  markBytes: number;
}

/** Oldest first. */
export async function listParts(dir: string): Promise<StoredPart[]> {
  const names = await readdir(dir).catch((): string[] => []);
  const starts = names.flatMap((name) => NAME.exec(name)?.[1] ?? []).map(Number);
  const measure = async (name: string) =>
    (await stat(join(dir, name)).catch(() => undefined))?.size ?? 0;
  return Promise.all(
    starts
      .sort((a, b) => a - b)
      .map(async (start) => ({
        start,
        // In this order, because a mark is written before its bytes.
        bytes: await measure(partName(start)),
        markBytes: await measure(marksName(start)),
      })),
  );
}

async function readRange(path: string, from: number, to: number): Promise<Buffer> {
  if (to <= from) return Buffer.alloc(0);
  const file = await open(path);
  const { buffer, bytesRead } = await file
    .read(Buffer.allocUnsafe(to - from), 0, to - from, from)
    .finally(() => file.close());
  return buffer.subarray(0, bytesRead);
}

/** Reads the whole marks in a range of their file. `index` is a mark's place in that file. */
async function readMarks(dir: string, part: StoredPart, from: number, to: number) {
  const text = await readRange(
    join(dir, marksName(part.start)),
    from,
    Math.min(to, part.markBytes),
  );
  const marks: (LogMark & { index: number })[] = [];
  for (const match of text.toString("latin1").matchAll(MARK)) {
    const offset = Number(match[1]);
    // After a power cut, there may be marks of bytes that were lost.
    while ((marks.at(-1)?.offset ?? -1) >= offset) marks.pop();
    marks.push({
      offset,
      source: match[2] as LogMark["source"],
      atMs: Number(match[3]),
      index: from + match.index,
    });
  }
  return marks;
}

/** Finds the place of the first mark after that offset, by bisection. */
export async function findMarkAfter(
  dir: string,
  part: StoredPart,
  offset: number,
): Promise<number> {
  let [low, high] = [0, part.markBytes];
  while (high - low > PROBE_BYTES) {
    const middle = Math.floor((low + high) / 2);
    const [mark] = await readMarks(dir, part, middle, middle + PROBE_BYTES);
    if (mark !== undefined && mark.offset <= offset) low = middle;
    else high = middle;
  }
  const marks = await readMarks(dir, part, low, high + PROBE_BYTES);
  return (
    marks.find((mark) => mark.offset > offset)?.index ??
    Math.min(high + PROBE_BYTES, part.markBytes)
  );
}

async function readPartPage(dir: string, part: StoredPart, page: LogPage): Promise<LogPart> {
  const isForward = "from" in page;
  const wanted = (isForward ? page.from : page.before) - part.start;
  const edge = Math.min(Math.max(0, wanted), part.bytes);
  let from = isForward ? edge : Math.max(0, edge - PAGE_BYTES);
  let to = isForward ? Math.min(part.bytes, edge + PAGE_BYTES) : edge;
  const index = part.markBytes > PAGE_BYTES ? await findMarkAfter(dir, part, edge) : 0;
  const first = Math.max(0, index - (isForward ? PROBE_BYTES : PAGE_BYTES));
  const found = await readMarks(dir, part, first, first + PAGE_BYTES);
  // Dense marks shorten the page to the bytes that they describe.
  const isInside = ({ offset }: LogMark) => offset > from && offset < to;
  const [oldest, newest] = [found[0], found.at(-1)];
  if (!isForward && first > 0 && oldest && isInside(oldest)) from = oldest.offset;
  if (isForward && first + PAGE_BYTES < part.markBytes && newest && isInside(newest))
    to = newest.offset;
  return {
    position: part.start + from,
    bytes: await readRange(join(dir, partName(part.start)), from, to),
    marks: found
      .filter(({ offset }, at) => offset < to && (found[at + 1]?.offset ?? Infinity) > from)
      .map(({ offset, source, atMs }) => ({ offset: Math.max(0, offset - from), source, atMs })),
  };
}

/** The page is empty if nothing is kept in its direction. */
export async function readLogPage(dir: string, page: LogPage): Promise<LogTail> {
  for (;;) {
    const parts = (await listParts(dir)).filter(({ bytes }) => bytes > 0);
    const part =
      "from" in page
        ? parts.find(({ start, bytes }) => start + bytes > page.from)
        : parts.findLast(({ start }) => start < page.before);
    if (part === undefined) return { position: 0, bytes: Buffer.alloc(0) };
    try {
      const found = await readPartPage(dir, part, page);
      return { ...found, hasEarlier: found.position !== parts[0]?.start };
    } catch (error) {
      // The part has just been dropped.
      if (!isNoFile(error)) throw error;
    }
  }
}

/** Reads the end of the log, as far as it is readable. Also works for a sandbox that has ended. */
export async function readCommandLog(dir: string): Promise<LogTail> {
  const pages: LogTail[] = [];
  const left = { ...MAX_TAIL };
  while (pages[0]?.hasEarlier !== false && left.bytes > 0 && left.marks > 0) {
    const before = pages[0]?.position ?? Infinity;
    const page = await readLogPage(dir, { before }).catch(() => undefined);
    if (page === undefined || page.bytes.length === 0) break;
    pages.unshift(page);
    left.bytes -= page.bytes.length;
    left.marks -= page.marks?.length ?? 0;
  }
  const marks: LogMark[] = [];
  let length = 0;
  for (const page of pages) {
    for (const { offset, source, atMs } of page.marks ?? [])
      marks.push({ offset: length + offset, source, atMs });
    length += page.bytes.length;
  }
  const { position = 0, hasEarlier = false } = pages[0] ?? {};
  return { position, bytes: Buffer.concat(pages.map(({ bytes }) => bytes)), marks, hasEarlier };
}
