/**
 * Reads and writes files of a guest's kernel for work that is optional. A guest that is slow or
 * gone causes no error, and no request counts as a use of the guest.
 */
import { constants } from "node:os";
import { withTimeLimit } from "../../domain/index.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { OPEN } from "./file-work.ts";
import { REQUEST } from "./frames.ts";

const READ_MS = 3_000;
/** Also ends the agent's retries of a reclaim for which the kernel finds too few pages. */
const WRITE_MS = 10_000;
const MAX_BYTES = 65_536;

async function transfer(connection: AgentConnection, path: string, text?: string) {
  if (!connection.isOpen || connection.isHeld) return undefined;
  const [flags, ms] = text === undefined ? [0, READ_MS] : [OPEN.forWriting, WRITE_MS];
  const file = connection.probe(() => connection.open(REQUEST.open, flags, 0, 0, 0, 0n, path));
  const collected = file.collect(MAX_BYTES);
  const work = text === undefined ? collected : file.feed([Buffer.from(text)], collected);
  const result = await withTimeLimit(work, { clock: connection.clock, ms }).catch(() => undefined);
  if (result === undefined) file.drop();
  return result;
}

/** @returns a blank for a missing file, and undefined without a response */
export async function readKernelFile(connection: AgentConnection, path: string) {
  return (await transfer(connection, path))?.bytes.toString("latin1");
}

/** @returns whether the kernel has accepted the text */
export async function writeKernelFile(connection: AgentConnection, path: string, text: string) {
  // The write would create the file, where the guest has mounted something else.
  const found = await transfer(connection, path);
  if (found === undefined || found.end.error === constants.errno.ENOENT) return false;
  return (await transfer(connection, path, text))?.end.error === 0;
}
