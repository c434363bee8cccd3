/**
 * Starts the threads of builds, and keeps them for a moment after a build.
 * Each loads its code, and then waits for a `ThreadInput`. An image that adds a small layer to a
 * known base takes less time than a new thread needs to start and to compile its code.
 */
import { Worker } from "node:worker_threads";
import type { ThreadInput } from "./rootfs-messages.ts";

type Role = ThreadInput["role"];

/** Null if this file runs as TypeScript (under vitest), which a thread could not load. */
export const THREAD_ENTRY = import.meta.url.endsWith(".js")
  ? new URL("./rootfs-thread.js", import.meta.url)
  : null;

/**
 * Heap sizes. The tree of 500,000 entries takes about half of its thread's heap. A tree that does
 * not fit fails the build, not the daemon.
 */
const HEAPS = {
  tree: { maxOldGenerationSizeMb: 768, maxYoungGenerationSizeMb: 12 },
  packages: { maxOldGenerationSizeMb: 768, maxYoungGenerationSizeMb: 12 },
  decoder: { maxOldGenerationSizeMb: 128, maxYoungGenerationSizeMb: 3 },
};

/** An idle thread still has the garbage of its last build, so it ends soon. */
const IDLE_MS = 3_000;
/** V8 does not count the shared memory of past builds when it decides to collect garbage. */
const REUSE = { maxBuilds: 50, maxBytes: 256 * 1024 ** 2 } as const;

interface IdleThread {
  readonly entry: URL;
  readonly role: Role;
  readonly timer: NodeJS.Timeout;
}

const idle = new Map<Worker, IdleThread>();
const used = new WeakMap<Worker, { builds: number; bytes: number }>();

const removeListeners = (worker: Worker): Worker =>
  worker.removeAllListeners("message").removeAllListeners("error").removeAllListeners("exit");

/** Lets the first threads of the next build start while the caller still loads its own code. */
export function startThreadsEarly(): void {
  if (THREAD_ENTRY === null) return;
  for (const role of ["decoder", "tree"] as const) {
    keepIdle(takeThread(THREAD_ENTRY, role), THREAD_ENTRY, role);
  }
}

function keepIdle(worker: Worker, entry: URL, role: Role): void {
  // The next build then starts another thread, and reports its error.
  const forget = () => idle.delete(worker);
  const timer = setTimeout(() => forget() && void worker.terminate(), IDLE_MS).unref();
  removeListeners(worker).on("error", forget).on("exit", forget).unref();
  idle.set(worker, { entry, role, timer });
}

export function takeThread(entry: URL, role: Role): Worker {
  for (const [worker, thread] of idle) {
    if (thread.role !== role || thread.entry.href !== entry.href) continue;
    idle.delete(worker);
    clearTimeout(thread.timer);
    removeListeners(worker).ref();
    return worker;
  }
  const options = { workerData: role, resourceLimits: HEAPS[role], name: role, execArgv: [] };
  return new Worker(entry, options);
}

/** Takes back a thread that has finished a build, which has read that many bytes. */
export async function returnThread(worker: Worker, entry: URL, role: Role, bytes: number) {
  const before = used.get(worker) ?? { builds: 0, bytes: 0 };
  const now = { builds: before.builds + 1, bytes: before.bytes + bytes };
  used.set(worker, now);
  // A thread that has ended has no id.
  const isUsable =
    worker.threadId >= 0 && now.builds < REUSE.maxBuilds && now.bytes < REUSE.maxBytes;
  if (isUsable) keepIdle(worker, entry, role);
  else await worker.terminate();
}
