/** The log of a sandbox: its bytes, and where and when each was written. */

/** In the order of the agent's numbers. */
export const LOG_SOURCES = ["stdout", "stderr", "kernel"] as const;

export interface LogOrigin {
  readonly source: (typeof LOG_SOURCES)[number];
  readonly atMs: number;
}

/** The origin of the bytes from `offset` to the next mark. */
export interface LogMark extends LogOrigin {
  readonly offset: number;
}

/** A part of a sandbox's log. `position` counts the bytes since its command began. */
export interface LogPart {
  readonly position: number;
  readonly bytes: Uint8Array;
  /** Not every log has them. That of a deleted sandbox has none. */
  readonly marks?: readonly LogMark[];
}

export interface LogTail extends LogPart {
  /** Output before `position` is kept too. */
  readonly hasEarlier?: boolean;
}

/** Names a small part of the kept output: the first from a position on, or the last before it. */
export type LogPage = { readonly from: number } | { readonly before: number };

export interface LogRequest {
  /** Default: about the last 2 MiB. Excludes `onPart`. */
  readonly page?: LogPage;
  /** Called for each later part, until the signal aborts. */
  readonly onPart?: (part: LogPart) => void;
  readonly signal?: AbortSignal;
}

/** The sizes of a log. */
export const LOG_BYTES = { min: 1_000, default: 64 * 2 ** 20, max: 2 ** 36 } as const;

/** Headers of the response that has a log. */
export const LOG_HEADERS = {
  /** Bytes before the response's first byte that were asked for, and are no longer kept. */
  droppedBytes: "log-dropped-bytes",
  /** The position of the response's first byte. */
  start: "log-start",
} as const;

/** @param bytes the value of the header; undefined or null if nothing is missing */
export const describeDroppedLog = (bytes: unknown): string | undefined =>
  Number(bytes) > 0
    ? `the beginning of the log is gone: ${Number(bytes)} bytes are no longer kept`
    : undefined;

/** A line among the output that is not the command's own. */
export const toLogNotice = (text: string | undefined): string =>
  text === undefined ? "" : `templatecenter: ${text}\n`;

/** Begins with a line break, because the output before the gap may end within a line. */
export const toGapNotice = (bytes: number): string =>
  `\n${toLogNotice(`${bytes} bytes of output are missing here`)}`;

export interface LogSegment extends LogOrigin, Omit<LogPart, "marks"> {}

/** @param defaultMs the time of bytes without a mark, which count as standard output */
export function splitLog(
  { position, bytes, marks = [] }: LogPart,
  defaultMs: number,
): LogSegment[] {
  const all = [{ offset: 0, source: "stdout", atMs: defaultMs } as const, ...marks];
  return all
    .map(({ offset, source, atMs }, index) => ({
      source,
      atMs,
      position: position + offset,
      bytes: bytes.subarray(offset, all[index + 1]?.offset),
    }))
    .filter((segment) => segment.bytes.length > 0);
}

/** A segment as the API sends it. */
export interface LogEvent extends Pick<LogSegment, "source" | "position"> {
  readonly at: string;
  /** Base64. */
  readonly bytes: string;
}
