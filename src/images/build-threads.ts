/**
 * Starts the threads of builds, and keeps them and their shared memory for a moment after a build.
 * Each loads its code, and then waits for a call. An image that adds a small layer to a
 * known base takes less time than a new thread needs to start and to compile its code.
 */
import { AppError } from "../domain/core.ts";
import { imageError } from "../formats/image-error.ts";
import { startThread, type LinkedThread } from "../system/threads/linked-thread.ts";
import type { Role, ThreadMethods } from "./rootfs-messages.ts";

/** Null if this file runs as TypeScript (under vitest), which a thread would load slowly. */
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

export interface BuildThread extends LinkedThread<ThreadMethods> {
  readonly entry: URL;
  readonly role: Role;
  readonly exited: Promise<unknown>;
  readonly used: { builds: number; bytes: number };
}

/** The idle threads, with the timers that end them. */
const idle = new Map<BuildThread, NodeJS.Timeout>();

/** Lets the first threads of the next build start while the caller still loads its own code. */
export function startThreadsEarly(): void {
  if (THREAD_ENTRY === null) return;
  for (const role of ["decoder", "tree"] as const) {
    keepIdle(takeThread(THREAD_ENTRY, role));
  }
}

function keepIdle(thread: BuildThread): void {
  const { worker, link } = thread;
  const timer = setTimeout(() => idle.delete(thread) && void worker.terminate(), IDLE_MS).unref();
  // The last build's listener would keep that build in memory.
  link.serve({});
  worker.unref();
  idle.set(thread, timer);
}

export function takeThread(entry: URL, role: Role): BuildThread {
  for (const [thread, timer] of idle) {
    if (thread.role !== role || thread.entry.href !== entry.href) continue;
    idle.delete(thread);
    clearTimeout(timer);
    thread.worker.ref();
    return thread;
  }
  const options = { workerData: role, resourceLimits: HEAPS[role], name: role, toExitError };
  const started = startThread<ThreadMethods>(entry, options);
  const exited = new Promise((resolve) => started.worker.once("exit", resolve));
  const thread = { ...started, entry, role, exited, used: { builds: 0, bytes: 0 } };
  // If an idle thread fails, the next build starts another thread, and reports its error.
  void exited.then(() => idle.delete(thread));
  return thread;
}

/** Takes back a thread that has finished a build, which has read that many bytes. */
export async function returnThread(thread: BuildThread, bytes: number): Promise<void> {
  const { worker, used } = thread;
  used.builds++;
  used.bytes += bytes;
  // A thread that has ended has no id.
  const isUsable =
    worker.threadId >= 0 && used.builds < REUSE.maxBuilds && used.bytes < REUSE.maxBytes;
  if (isUsable) keepIdle(thread);
  else await worker.terminate();
}

function toExitError(crash: unknown): AppError {
  if (crash === undefined) return new AppError("internal", "the build thread ended early");
  if (crash instanceof Error && "code" in crash && crash.code === "ERR_WORKER_OUT_OF_MEMORY") {
    return imageError("out_of_memory", "the image has too many entries for the memory of a build");
  }
  return new AppError("internal", "the build thread crashed", { cause: crash });
}

/** The timers that forget the memory of past builds' pipes. */
const spareMemory = new Map<SharedArrayBuffer, NodeJS.Timeout>();

/** Reused memory needs no new pages, and does not wait for three threads to collect garbage. */
export function takeMemory(bytes: number): SharedArrayBuffer {
  for (const [memory, timer] of spareMemory) {
    if (memory.byteLength !== bytes) continue;
    spareMemory.delete(memory);
    clearTimeout(timer);
    return memory;
  }
  return new SharedArrayBuffer(bytes);
}

/** Call it when no thread reads or writes the memory any more. */
export function returnMemory(memory: SharedArrayBuffer): void {
  spareMemory.set(memory, setTimeout(() => spareMemory.delete(memory), IDLE_MS).unref());
}
