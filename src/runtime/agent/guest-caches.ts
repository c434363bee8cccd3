/**
 * Measures and frees a guest's cache of files. The balloon then reports the free pages to the host.
 * None of these requests counts as a use of the guest.
 */
import { withTimeLimit, type CacheReading } from "../../domain/index.ts";
import { PAGE_BYTES } from "../memory/saved-memory.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { workOn } from "./file-work.ts";
import { readKernelFile, writeKernelFile } from "./kernel-files.ts";

/** Since Linux 5.19. */
const RECLAIM = "/sys/fs/cgroup/memory.reclaim";
/** The agent does nothing else during one write to that file. */
const STEP_BYTES = { least: 2 * 1_048_576, most: 32 * 1_048_576 };
const DROP_CACHES = "/proc/sys/vm/drop_caches";
/** The page cache, and the caches of names and inodes. */
const ALL_CACHES = "3";
/** After this value, the kernel no longer logs each drop. */
const QUIET = "4";
const SYNC_MS = 10_000;

/** @returns a function that gives a counter of pages in bytes; undefined without a response */
async function readCounters(connection: AgentConnection) {
  const text = await readKernelFile(connection, "/proc/vmstat");
  if (text === undefined) return undefined;
  return (name: string): number =>
    Number(new RegExp(`^${name} (\\d{1,12})$`, "m").exec(text)?.[1] ?? 0) * PAGE_BYTES;
}

/** Undefined if the guest does not respond in time. */
export async function readGuestCache(connection: AgentConnection) {
  const bytes = await readCounters(connection);
  return bytes && toReading(bytes);
}

function toReading(bytes: (name: string) => number): CacheReading {
  const inactiveBytes =
    bytes("nr_inactive_file") - bytes("nr_mapped") - bytes("nr_dirty") - bytes("nr_writeback");
  return {
    inactiveBytes: Math.max(0, inactiveBytes),
    totalBytes: Math.max(0, inactiveBytes + bytes("nr_active_file")),
    refaultBytes: bytes("workingset_refault_file"),
  };
}

/**
 * Frees the least recently used pages. Linux frees up to twice the amount that it is asked for, and
 * would go on with pages in use. So each step asks for half of the rest, and counts the result.
 * @returns the bytes that are left for a later attempt
 */
export async function reclaimGuestCache(
  connection: AgentConnection,
  wantedBytes: number,
  mayGoOn: () => boolean,
): Promise<number> {
  let [left, asked, lastFreed] = [wantedBytes, 0, Infinity];
  while (mayGoOn()) {
    const bytes = await readCounters(connection);
    if (bytes === undefined) break;
    const freed = bytes("pgsteal_file");
    // The guest may also have deleted files, or used them again.
    left = Math.min(left - Math.max(asked, freed - lastFreed), toReading(bytes).inactiveBytes);
    [asked, lastFreed] = [Math.min(Math.floor(left / 2), STEP_BYTES.most), freed];
    if (asked < STEP_BYTES.least || !(await writeKernelFile(connection, RECLAIM, String(asked))))
      return 0;
  }
  return left - asked;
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
