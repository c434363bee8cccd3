/** Shows the progress of `cluster drain --move`. */
import {
  AppError,
  contentsSummary,
  formatBytes,
  hasContents,
  isErrorCode,
} from "../../domain/core.ts";
import type { NodeContents } from "../../domain/index.ts";
import { ExitCode, type CliIo } from "../../client/api/io.ts";

const POLL_MS = 250;
export const TIMED_OUT = 7;

export function progressText(contents: NodeContents): string {
  const { node_id, evacuation } = contents;
  if (evacuation === undefined) return `waiting: ${node_id} does not respond`;
  const { moved, sent_bytes, moving } = evacuation;
  const left = hasContents(contents) ? `; left: ${contentsSummary(contents)}` : "";
  const now = moving.length === 0 ? "" : `; moving ${moving.map(({ id }) => id).join(", ")}`;
  return `${moved} moved, ${formatBytes(sent_bytes)} sent${left}${now}`;
}

/**
 * Resolves when the node has tried to move everything, and has then named each failure.
 * @param deadline monotonic time
 * @throws ExitCode at the deadline; AppError job_interrupted, wrong_status
 */
export async function followEvacuation(
  io: CliIo,
  read: () => Promise<NodeContents>,
  deadline: number,
): Promise<NodeContents> {
  for (let told = ""; ; await io.clock.sleep(POLL_MS)) {
    const contents = await read();
    const { node_id: id, responds, drained, evacuation } = contents;
    if (!drained) throw new AppError("wrong_status", `${id} is no longer drained`);
    if (responds && evacuation === undefined) {
      throw new AppError("job_interrupted", `${id} has restarted: run the command again`);
    }
    const text = progressText(contents);
    if (text !== told) io.err(`${(told = text)}\n`);
    if (evacuation?.is_active === false) {
      for (const { reason } of evacuation.failed) io.err(`${reason}\n`);
      return contents;
    }
    if (io.clock.monotonic() < deadline) continue;
    io.err(`error: ${id} is not empty in time; it stays drained, and goes on moving\n`);
    throw new ExitCode(TIMED_OUT);
  }
}

/** The error for a node that is not empty. Its code is that of the first failure. */
export function evacuationError(contents: NodeContents): AppError {
  const code = contents.evacuation?.failed[0]?.code ?? "";
  const kept = hasContents(contents) ? contentsSummary(contents) : "the only copy of a snapshot";
  const what = `${contents.node_id} keeps ${kept}; it stays drained`;
  return new AppError(isErrorCode(code) ? code : "move_failed", what);
}
