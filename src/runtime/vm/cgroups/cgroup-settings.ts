/**
 * The weights and limits of a VM's cgroup. The cgroup's name has all of them, because the kernel
 * forgets them when the controllers are switched off between two daemons. A cgroup cannot be
 * renamed, so after a resize they are in the name of a cgroup below it.
 */
import type { GuestSpec } from "../../../domain/index.ts";

export interface VmResources extends Pick<GuestSpec, "cpuMillis" | "limits"> {
  /** The guest's memory, and whatever else the hypervisor may keep for it, such as a code cache. */
  readonly memoryMib: number;
  readonly cpus: number;
  /** The processors that the guest may use, if its machine has more. */
  readonly onlineCpus?: number;
}

interface Shares {
  /** Of processor time and of disk time. */
  readonly weight: number;
  readonly memoryMib: number;
  readonly tasks: number;
  /** 0 without a hard limit. */
  readonly cpuMillis: number;
}

/** One processor has the kernel's default weight. */
const MILLIS_PER_WEIGHT = 10;
const MAX_WEIGHT = 10_000;
/** The hypervisor's heap and buffers, and some page cache for the guest's disks. */
const OVERHEAD_MIB = 256;
/** Page tables, which grow with the guest. */
const OVERHEAD_SHARE = 1 / 32;
/** QEMU has up to 64 threads for disks, and aborts when it cannot start a thread. */
const OVERHEAD_TASKS = 128;
/** Short, so that a guest at its limit never stands still for long. */
const CPU_PERIOD_US = 20_000;

/** The hypervisor's own threads, which do the guest's input and output. */
const OVERHEAD_CPU_MILLIS = 250;

export const toMemoryLimitMib = ({ memoryMib }: Pick<VmResources, "memoryMib">): number =>
  Math.ceil(memoryMib * (1 + OVERHEAD_SHARE)) + OVERHEAD_MIB;

/** 0 where the machine's processors are the only limit. */
function toCpuLimit({ limits, onlineCpus }: VmResources): number {
  const bySize = onlineCpus === undefined ? Infinity : onlineCpus * 1_000 + OVERHEAD_CPU_MILLIS;
  const limit = Math.min(bySize, limits?.cpu_millis ?? Infinity);
  return limit === Infinity ? 0 : limit;
}

export function toCgroupName(id: string, resources: VmResources): string {
  const { cpuMillis, cpus } = resources;
  const weight = Math.min(MAX_WEIGHT, Math.max(1, Math.round(cpuMillis / MILLIS_PER_WEIGHT)));
  const memory = toMemoryLimitMib(resources);
  return `vm-${id}-w${weight}-m${memory}-t${cpus + OVERHEAD_TASKS}-c${toCpuLimit(resources)}`;
}

function parseShares(name: string): Shares | undefined {
  const found = /^vm-\w+-w(\d+)-m(\d+)-t(\d+)-c(\d+)$/.exec(name);
  if (found === null) return undefined;
  const [weight = 0, memoryMib = 0, tasks = 0, cpuMillis = 0] = found.slice(1).map(Number);
  return { weight, memoryMib, tasks, cpuMillis };
}

/** Returns the content of each of the cgroup's files. Undefined when the name is not of a VM. */
export function toCgroupSettings(name: string): Record<string, string> | undefined {
  const shares = parseShares(name);
  if (shares === undefined) return undefined;
  const { weight, memoryMib, tasks, cpuMillis } = shares;
  const quota = cpuMillis === 0 ? "max" : Math.round((cpuMillis * CPU_PERIOD_US) / 1_000);
  return {
    "cpu.weight": String(weight),
    "cpu.max": `${quota} ${CPU_PERIOD_US}`,
    "io.weight": `default ${weight}`,
    "memory.max": `${memoryMib}M`,
    // Otherwise a guest that exceeds its size would be swapped instead of ended.
    "memory.swap.max": "0",
    "pids.max": String(tasks),
  };
}
