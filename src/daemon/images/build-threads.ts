/** Starts the threads of builds. Each loads its code, and then waits for its `ThreadInput`. */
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

const early = new Map<Role, Worker>();

/** Lets the first threads of the next build start while the caller still loads its own code. */
export function startThreadsEarly(): void {
  if (THREAD_ENTRY === null) return;
  for (const role of ["decoder", "tree"] as const) {
    const worker = takeThread(THREAD_ENTRY, role);
    // The build then starts another thread, and reports its error.
    const forget = () => early.delete(role);
    worker.on("error", forget).on("exit", forget).unref();
    early.set(role, worker);
  }
}

export function takeThread(entry: URL, role: Role): Worker {
  const options = { workerData: role, resourceLimits: HEAPS[role], name: role, execArgv: [] };
  const worker = early.get(role) ?? new Worker(entry, options);
  early.delete(role);
  worker.ref();
  return worker;
}
