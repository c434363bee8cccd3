/**
 * Follows the links that users of a guest have made in folders such as /tmp. Only their owner may
 * follow these (`fs.protected_symlinks`), but the agent works as root on behalf of every user.
 */
import { constants } from "node:os";
import { createLinkResolver, isAppError, type GuestFile } from "../../domain/index.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { readEntry } from "./file-work.ts";

export const resolvePath = (connection: AgentConnection, path: string): Promise<string> =>
  createLinkResolver((part) => readEntry(connection, part))(path);

/** Runs an operation on a path. If it is denied, runs it again on the path without its links. */
export async function throughLinks<T>(
  connection: AgentConnection,
  path: string,
  operation: (path: string) => Promise<T>,
): Promise<T> {
  try {
    return await operation(path);
  } catch (error) {
    if (!isAppError(error) || error.meta["errno"] !== constants.errno.EACCES) throw error;
    const resolved = await resolvePath(connection, path);
    if (resolved === path) throw error;
    return operation(resolved);
  }
}

/** Adds type and mode of their targets to the links of users that the agent takes for broken. */
export async function withLinkTargets(
  connection: AgentConnection,
  files: readonly GuestFile[],
): Promise<GuestFile[]> {
  let resolve: ((path: string) => Promise<string>) | undefined;
  const all: GuestFile[] = [];
  for (const file of files) {
    if (file.target === undefined || file.targetMode !== undefined || file.uid === 0) {
      all.push(file);
      continue;
    }
    resolve ??= createLinkResolver((part) => readEntry(connection, part), files);
    const target = await readEntry(connection, await resolve(file.path)).catch((error: unknown) => {
      if (isAppError(error, "file_not_found") || isAppError(error, "file_failed")) return undefined;
      throw error;
    });
    const isBroken = target === undefined || target.target !== undefined;
    all.push(isBroken ? file : { ...file, type: target.type, targetMode: target.mode });
  }
  return all;
}
