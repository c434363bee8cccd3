/** Makes a guest free its cache of files. Its balloon then reports those pages to the host. */
import { fileError } from "./errors.ts";
import { REQUEST } from "./frames.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { workOn } from "./file-work.ts";

const DROP_CACHES = "/proc/sys/vm/drop_caches";
const FOR_WRITING = 1;
/** The page cache, and the caches of names and inodes. */
const ALL_CACHES = "3";

/**
 * Does not count as a use of the guest.
 * @throws AppError file_failed, sandbox_unavailable
 */
export async function dropGuestCaches(connection: AgentConnection): Promise<void> {
  // Only pages that are on the disk can be dropped.
  await connection.probe(() => workOn(connection, "s", "/"));
  const file = connection.probe(() =>
    connection.open(REQUEST.open, FOR_WRITING, 0, 0, 0, 0n, DROP_CACHES),
  );
  const { error } = (await file.feed([Buffer.from(ALL_CACHES)], file.collect())).end;
  if (error !== 0) throw fileError(DROP_CACHES, error);
}
