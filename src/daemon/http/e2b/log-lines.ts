/** Splits the log of a sandbox into lines, each with the time of its end. */
import { type LogPart, type SandboxInfo, splitLog, toLogNotice } from "../../../domain/index.ts";

export interface LogLine {
  readonly at: number;
  readonly text: string;
}

const NEWLINE = 10;

export function toLogLines({ status, created_at }: SandboxInfo, log: LogPart): LogLine[] {
  const { position, bytes } = log;
  let at = Date.parse(created_at);
  const segments = splitLog(log, at);
  const notice = toLogNotice(`${position} bytes of earlier output are not shown`).trimEnd();
  const lines: LogLine[] = position > 0 ? [{ at, text: notice }] : [];
  for (let [from, index] = [0, 0]; from < bytes.length;) {
    const found = bytes.indexOf(NEWLINE, from);
    // The rest of an unfinished line is still to come.
    if (found < 0 && status === "RUNNING") break;
    const to = found < 0 ? bytes.length : found;
    while ((segments[index + 1]?.position ?? Infinity) <= position + to) index++;
    // Clients use the time as a cursor, so it never goes back.
    at = Math.max(at, segments[index]?.atMs ?? at);
    lines.push({ at, text: Buffer.from(bytes.subarray(from, to)).toString().replace(/\r$/, "") });
    from = to + 1;
  }
  return lines;
}
