/**
 * Measures and frees a guest's cache of files. The balloon then reports the free pages to the host.
 * None of these requests counts as a use of the guest.
 */
import { withTimeLimit, type CacheReading } from "../../../domain/index.ts";
import { PAGE_BYTES } from "../memory/saved-memory.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { workOn } from "./file-work.ts";
import { readKernelFile, writeKernelFile } from "./kernel-files.ts";

/** Since Linux 5.19. */
const RECLAIM = "/sys/fs/cgroup/memory.reclaim";
/** The agent does nothing else during one write to that file. */
const STEP_BYTES = 32 * 1_048_576;
const DROP_CACHES = "/proc/sys/vm/drop_caches";
/** The page cache, and the caches of names and inodes. */
const ALL_CACHES = "3";
/** After this value, the kernel no longer logs each drop. */
const QUIET = "4";
const SYNC_MS = 10_000;

/** Undefined if the guest does not respond in time. */
export async function readGuestCache(
  connection: AgentConnection,
): Promise<CacheReading | undefined> {
  const text = await readKernelFile(connection, "/proc/vmstat");
  if (text === undefined) return undefined;
  const bytes = (name: string): number =>
    Number(new RegExp(`^${name} (\\d{1,12})$`, "m").exec(text)?.[1] ?? 0) * PAGE_BYTES;
  const inactiveBytes =
    bytes("nr_inactive_file") - bytes("nr_mapped") - bytes("nr_dirty") - bytes("nr_writeback");
  return {
    inactiveBytes: Math.max(0, inactiveBytes),
    totalBytes: Math.max(0, inactiveBytes + bytes("nr_active_file")),
    refaultBytes: bytes("workingset_refault_file"),
  };
}

/** Frees the least recently used pages. @returns the bytes that are left when `mayGoOn` ends this */
export async function reclaimGuestCache(
  connection: AgentConnection,
  bytes: number,
  mayGoOn: () => boolean,
): Promise<number> {
  for (; bytes > 0 && mayGoOn(); bytes -= STEP_BYTES) {
    if (!(await writeKernelFile(connection, RECLAIM, String(Math.min(bytes, STEP_BYTES)))))
      return 0;
  }
  return Math.max(0, bytes);
}

/** Frees all pages that are on the disk and not mapped. */
export async function dropGuestCache(connection: AgentConnection): Promise<void> {
  if (await writeKernelFile(connection, DROP_CACHES, QUIET))
    await writeKernelFile(connection, DROP_CACHES, ALL_CACHES);
}

/** Writes the changed pages to the disk, so that they can be freed. */
export async function flushGuestCache(connection: AgentConnection): Promise<void> {
  const syncing = connection.probe(() => workOn(connection, "s", "/"));
  await withTimeLimit(syncing, { clock: connection.clock, ms: SYNC_MS });
}
