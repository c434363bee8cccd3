/**
 * Bounds the free memory that glibc keeps for the daemon. Once a large buffer has been freed, glibc
 * takes such buffers from its arenas, of which it has up to eight for each core, and lets each
 * arena keep up to 64 MiB at its end. The short-lived threads of conversions visit all arenas.
 */
import { loadAddon } from "../../system/programs.ts";

/** Above the buffers of bulk transfers, which would otherwise need new pages for each use. */
const OWN_MAPPING_BYTES = 2 * 1024 ** 2;
const MAX_ARENA_END_BYTES = 4 * 1024 ** 2;

interface Allocator {
  setThresholds(ownMappingBytes: number, maxArenaEndBytes: number): void;
  startTrim(): void;
}

/** @returns a function to call regularly, which returns the free pages inside the arenas */
export function limitFreeMemory(): () => void {
  const allocator = loadAddon<Allocator>("allocator");
  allocator.setThresholds?.(OWN_MAPPING_BYTES, MAX_ARENA_END_BYTES);
  return () => allocator.startTrim?.();
}
