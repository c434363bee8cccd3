/** Reads the end of the log that earlier runs of the daemon have left. */
import { createReadStream } from "node:fs";
import { stat } from "node:fs/promises";
import { text } from "node:stream/consumers";
import { execa } from "execa";
import { AppError } from "../../domain/index.ts";

const MAX_LINES = 5_000;
const MAX_BYTES = 4 * 1024 ** 2;
const JOURNAL_MS = 10_000;

const lastLines = (all: string): string[] =>
  all
    .split(/\r\n?|\n/)
    .filter((line) => line.trim() !== "")
    .slice(-MAX_LINES);

/** Also reads a pipe. @throws AppError invalid_request */
export async function readLogFile(path: string): Promise<string[]> {
  try {
    const start = (await stat(path)).size - MAX_BYTES;
    if (start <= 0) return lastLines(await text(createReadStream(path)));
    // The first line is cut, and may begin inside a field that must be hidden.
    return lastLines((await text(createReadStream(path, { start }))).replace(/^[^\n]*/, ""));
  } catch (cause) {
    throw new AppError("invalid_request", `the log ${path} cannot be read`, { cause });
  }
}

/** @throws AppError not_found */
export async function readJournal(env: NodeJS.ProcessEnv): Promise<string[]> {
  const args = ["--unit=templatecenter", `--lines=${MAX_LINES}`, "--output=short-iso-precise"];
  const options = { env, reject: false, timeout: JOURNAL_MS } as const;
  const ended = await execa("journalctl", [...args, "--all", "--quiet", "--no-pager"], options);
  const lines = ended.failed ? [] : lastLines(ended.stdout);
  if (lines.length > 0) return lines;
  const advice = "run as root, or name a file with --log";
  throw new AppError("not_found", `the journal shows no lines of the service: ${advice}`);
}
