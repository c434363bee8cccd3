/**
 * Reads large files in full on a single worker thread (bulk-thread.ts). The thread starts with the
 * first task and exits after an idle period, so that an idle daemon has no such thread.
 */
import {
  AppError,
  untilAborted,
  type Clock,
  type HashChunks,
  type ReadManifest,
} from "../../domain/index.ts";
import { runPackTask, type RunPackTask } from "../../formats/packs/pack-tasks.ts";
import { startThread, type LinkedThread } from "../threads/linked-thread.ts";
import type { Remote } from "../threads/remote.ts";
import { hashChunks, readManifest } from "./file-manifest.ts";
import { sumFile, type SumFile } from "./file-sum.ts";
import { measureFolders, type MeasureFolders } from "./folder-sizes.ts";

/**
 * Longer than the scrub's pause between two blocks, so that the thread survives a scrub, which can
 * take hours.
 */
const IDLE_MS = 10_000;
/** Hashing so few bytes takes less time than sending them to the thread. */
const SMALL_BYTES = 128 * 1024;

export interface Bulk {
  readonly readManifest: ReadManifest;
  readonly sumFile: SumFile;
  readonly hashChunks: HashChunks;
  readonly runPackTask: RunPackTask;
  readonly measureFolders: MeasureFolders;
}

/**
 * @param entry the thread's entry file. With null the work runs on the caller's thread. That is the
 *   default when this file runs as TypeScript (under vitest), which a thread would load slowly
 */
export function createBulk(
  clock: Clock,
  entry = import.meta.url.endsWith(".js") ? new URL("./bulk-thread.js", import.meta.url) : null,
): Bulk {
  if (entry === null) return { readManifest, sumFile, hashChunks, runPackTask, measureFolders };
  const thread = new BulkThread(clock, entry);
  return {
    readManifest: (path, options) =>
      thread.run(
        (remote, signal) => remote.readManifest(path, { ...options, signal }),
        options?.signal,
      ),
    sumFile: (path, options) =>
      thread.run((remote, signal) => remote.sumFile(path, { signal }), options?.signal),
    hashChunks: (bytes, chunkBytes) =>
      bytes.length <= SMALL_BYTES
        ? hashChunks(bytes, chunkBytes)
        : thread.run((remote) => remote.hashChunks(bytes, chunkBytes)),
    runPackTask: ((name, input, callerSignal) =>
      thread.run(
        (remote, signal) => remote.runPackTask(name, input, signal),
        callerSignal,
      )) as RunPackTask,
    measureFolders: (groups) => thread.run((remote) => remote.measureFolders(groups)),
  };
}

type Task<T> = (remote: Remote<Bulk>, signal: AbortSignal | undefined) => Promise<T>;

class BulkThread {
  readonly #clock: Clock;
  readonly #entry: URL;
  #thread: LinkedThread<Bulk> | undefined;
  #underWay = 0;
  #idle: { cancel(): void } | undefined;

  constructor(clock: Clock, entry: URL) {
    this.#clock = clock;
    this.#entry = entry;
  }

  /**
   * @throws the error of the read, the signal's reason, or AppError internal when the thread dies
   */
  async run<T>(task: Task<T>, signal?: AbortSignal): Promise<T> {
    signal?.throwIfAborted();
    const remote = this.#begin();
    // Many tasks may share the caller's signal, so each adds only one listener to it.
    const cancellation = signal && new AbortController();
    try {
      // An abort does not wait for the thread, which a slow disk may block.
      return await untilAborted(task(remote, cancellation?.signal), signal);
    } finally {
      if (signal?.aborted === true) cancellation?.abort();
      this.#end();
    }
  }

  #begin(): Remote<Bulk> {
    const { worker, remote } = (this.#thread ??= this.#start());
    this.#underWay++;
    this.#idle?.cancel();
    worker.ref();
    return remote;
  }

  #start(): LinkedThread<Bulk> {
    const thread = startThread<Bulk>(this.#entry, {
      name: "bulk",
      toExitError: (cause) =>
        new AppError("internal", "the thread that reads files ended early", { cause }),
    });
    thread.worker.once("exit", () => {
      if (this.#thread === thread) this.#thread = undefined;
    });
    return thread;
  }

  #end(): void {
    if (--this.#underWay > 0) return;
    // Only unfinished tasks keep the process alive.
    this.#thread?.worker.unref();
    this.#idle = this.#clock.after(IDLE_MS, () => {
      void this.#thread?.worker.terminate();
      this.#thread = undefined;
    });
  }
}
