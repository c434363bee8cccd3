/**
 * When a sandbox that its node has paused for lack of memory continues. Such a sandbox is asleep,
 * so its clients keep their connections.
 */
import { LIMITS } from "../base/limits.ts";
import type { MemoryShortage, GrowingVm } from "../guest/resources/memory-brake.ts";
import type { SandboxInfo } from "./sandbox.ts";

export type MemoryWait = NonNullable<SandboxInfo["memory_wait"]>;

/** A guest that was growing needs more than it had. */
const GROWTH_FACTOR = 1.25;
const HALF_LIFE = { firstMs: 5_000, factor: 4 };
/** How often a guest may fill its node. Beside other guests, their end may still make it fit. */
const MAX_FILLS = { alone: 2, besideOthers: 4 };
/** Other guests with less than this share of a guest's memory make no difference to that guest. */
const NEGLIGIBLE_SHARE = 1 / 8;

/** A sandbox that sleeps because it is idle has no `pause_reason`. */
export const waitsForMemory = (info: Pick<SandboxInfo, "asleep_since" | "pause_reason">): boolean =>
  info.asleep_since !== undefined && info.pause_reason !== undefined;

/**
 * Returns what a guest is to wait for, or undefined if it can never fit.
 * @param previous its last wait, if that has ended a short time ago
 */
export function planMemoryWait(
  vm: GrowingVm,
  { capacityBytes, vms }: Pick<MemoryShortage, "capacityBytes" | "vms">,
  previous?: MemoryWait,
): MemoryWait | undefined {
  const bytes = Math.ceil(vm.bytes * (vm.isFrozen ? GROWTH_FACTOR : 1));
  const fillsNode = vm.isFrozen && bytes > capacityBytes;
  const fills = (previous?.fills ?? 0) + Number(fillsNode);
  const othersBytes = vms.reduce((sum, vm) => sum + vm.bytes, -vm.bytes);
  const isAlone = othersBytes < vm.bytes * NEGLIGIBLE_SHARE;
  if (fillsNode && fills > MAX_FILLS[isAlone ? "alone" : "besideOthers"]) return undefined;
  return {
    // An attempt with less room says nothing new about the guest's need.
    bytes: Math.max(bytes, previous?.bytes ?? 0),
    pauses: (previous?.pauses ?? 0) + 1,
    fills,
  };
}

/**
 * Returns the free memory with which a guest continues now. Its saved pages take memory only when
 * it writes them again, so less than its need is worth an attempt. Each failed attempt delays the
 * next attempt further.
 */
export function findRequiredBytes({ bytes, pauses }: MemoryWait, waitedMs: number): number {
  const halfLifeMs = HALF_LIFE.firstMs * HALF_LIFE.factor ** (pauses - 1);
  const halvings = Math.floor(waitedMs / halfLifeMs);
  return Math.max(LIMITS.sandboxMemoryBytes, Math.ceil(bytes / 2 ** halvings));
}
