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
  /** Logs of earlier releases and of deleted sandboxes have none. */
  readonly marks?: readonly LogMark[];
}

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
