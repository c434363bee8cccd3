/** The limits that grow with a host. */
import { LIMITS } from "./limits.ts";

/** Also the most that the configuration allows. */
export const MAX_CONCURRENT_JOBS = 64;
const LARGE_HOST_RESERVE_SHARE = 0.01;

const BYTES_PER_JOB = 2 * 1024 ** 3;

export interface HostSize {
  readonly cores: number;
  /** A container or a service may have less than its host. */
  readonly memoryBytes: number;
}

/**
 * Returns the default number of builds, or of boots. A conversion keeps up to three threads busy,
 * and neither kind of job reserves its memory.
 */
export function findConcurrentJobs({ cores, memoryBytes }: HostSize, least: number): number {
  const fitting = Math.floor(Math.min(cores / 4, memoryBytes / BYTES_PER_JOB));
  return Math.min(MAX_CONCURRENT_JOBS, Math.max(least, fitting));
}

/** Returns how much of each other kind of work a host does at once. */
export function findConcurrency(cores: number) {
  const scale = (least: number, perCore: number, most = Infinity): number =>
    Math.min(most, Math.max(least, Math.floor(cores * perCore)));
  return {
    /** Starts of one fork's copies. */
    forks: scale(4, 1 / 2),
    /** Pauses before the host shuts down. More of them would only wait for the disk. */
    shutdownPauses: scale(4, 1 / 4, 32),
    /** Resumes after a boot, and restarts by policy. */
    autoStarts: scale(2, 1 / 4),
    /** No request waits for sleeps or merges, so they leave most cores to the guests. */
    sleeps: scale(2, 1 / 8, 16),
    merges: scale(2, 1 / 8, 16),
    /** Threads that run VMs. A start keeps one busy for a fraction of what it costs in QEMU. */
    vmWorkers: scale(1, 1 / 8, 32),
    /** The threads of libuv, which serve files, the catalog's flushes and name lookups. */
    poolThreads: scale(4, 1 / 2, 64),
    /** They start one by one, as guests come. */
    proxyThreads: scale(1, 1 / 8, 16),
  };
}

/**
 * Returns the most connections of all guests to the proxy. Each takes two descriptors, and the
 * daemon's other work keeps half of them.
 */
export const findProxyConnections = (cores: number, descriptorLimit: number): number =>
  Math.floor(Math.min(findConcurrency(cores).proxyThreads * 16_384, descriptorLimit / 4));

/** Returns the most warm VMs that a host keeps, if its memory allows them. */
export const findWarmPoolLimits = (cores: number) => ({
  /** For images, which all start from one base snapshot; also while no sandbox starts. */
  standby: Math.max(Math.min(2 * cores, 16), Math.floor(cores / 2)),
  perKind: Math.max(4, Math.floor(cores / 2)),
  perNode: Math.max(16, 2 * cores),
  forBursts: Math.max(64, 4 * cores),
});

/** Returns the memory that new sandboxes leave free by default. @param totalBytes see `HostSize` */
export const findMemoryReserveBytes = (totalBytes: number): number =>
  Math.max(
    Math.min(LIMITS.memoryReserveBytes, totalBytes * LIMITS.memoryReserveShare),
    Math.floor(totalBytes * LARGE_HOST_RESERVE_SHARE),
  );

const MIB = 1024 ** 2;

/**
 * Returns the memory that a node keeps free below a limit. Guests grow into it until they are
 * frozen and saved, and programs and snapshots need some cache.
 */
export const findMemoryMarginBytes = (limitBytes: number): number =>
  Math.floor(
    Math.max(
      Math.min(limitBytes / 4, 128 * MIB),
      Math.min(limitBytes / 8, 1_024 * MIB),
      limitBytes / 64,
    ),
  );
