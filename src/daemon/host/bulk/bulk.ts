/**
 * Reads large files in full on a single worker thread (bulk-thread.ts). The thread starts with the
 * first task and exits after an idle period, so that an idle daemon has no such thread.
 */
import { MessageChannel, Worker } from "node:worker_threads";
import {
  AppError,
  type Clock,
  type FileManifest,
  type HashChunks,
  type ReadManifest,
} from "../../../domain/index.ts";
import { runPackTask, type RunPackTask } from "../../../formats/packs/pack-tasks.ts";
import type { TaskResponse, Task } from "./bulk-thread.ts";
import { hashChunks, readManifest } from "./file-manifest.ts";
import { sumFile, type SumFile } from "./file-sum.ts";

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
}

/**
 * @param entry the thread's entry file. With null the work runs on the caller's thread. That is the
 *   default when this file runs as TypeScript (under vitest), where a thread could not load its
 *   entry
 */
export function createBulk(
  clock: Clock,
  entry = import.meta.url.endsWith(".js") ? new URL("./bulk-thread.js", import.meta.url) : null,
): Bulk {
  if (entry === null) return { readManifest, sumFile, hashChunks, runPackTask };
  const thread = new BulkThread(clock, entry);
  return {
    readManifest: async (path, { signal, ...range } = {}) =>
      (await thread.run({ path, range }, signal)) as FileManifest,
    sumFile: async (path, { signal } = {}) => (await thread.run({ path }, signal)) as string,
    hashChunks: async (bytes, chunkBytes) =>
      bytes.length <= SMALL_BYTES
        ? hashChunks(bytes, chunkBytes)
        : ((await thread.run({ bytes, chunkBytes })) as Uint8Array),
    runPackTask: ((packTask, input, signal) =>
      thread.run({ packTask, input }, signal)) as RunPackTask,
  };
}

class BulkThread {
  readonly #clock: Clock;
  readonly #entry: URL;
  #worker: Worker | undefined;
  /** The error with which the thread crashed, if it did. */
  #crash: unknown;
  #underWay = 0;
  #idle: { cancel(): void } | undefined;

  constructor(clock: Clock, entry: URL) {
    this.#clock = clock;
    this.#entry = entry;
  }

  /**
   * @throws the error of the read, the signal's reason, or AppError internal when the thread dies
   */
  async run(task: Task, signal?: AbortSignal): Promise<unknown> {
    signal?.throwIfAborted();
    const worker = this.#begin();
    const { port1: port, port2: theirs } = new MessageChannel();
    let onAbort: (() => void) | undefined;
    try {
      return await new Promise((resolve, reject) => {
        onAbort = () => reject(signal?.reason as Error);
        signal?.addEventListener("abort", onAbort, { once: true });
        port.once("message", (response: TaskResponse) => {
          if ("result" in response) resolve(response.result);
          else reject(Object.assign(response.error, response.code && { code: response.code }));
        });
        port.once("close", () => {
          const cause = this.#crash;
          reject(new AppError("internal", "the thread that reads files ended early", { cause }));
        });
        worker.postMessage({ ...task, port: theirs }, [theirs]);
      });
    } finally {
      if (onAbort !== undefined) signal?.removeEventListener("abort", onAbort);
      // Closing the port cancels an unfinished task.
      port.close();
      this.#end();
    }
  }

  #begin(): Worker {
    this.#underWay++;
    this.#idle?.cancel();
    this.#worker ??= this.#start();
    return this.#worker;
  }

  #start(): Worker {
    const worker = new Worker(this.#entry, { name: "bulk", execArgv: [] });
    // Only the ports of unfinished tasks keep the process alive.
    worker.unref();
    worker.on("error", (error) => {
      this.#crash = error;
    });
    worker.on("exit", () => {
      if (this.#worker === worker) this.#worker = undefined;
    });
    return worker;
  }

  #end(): void {
    if (--this.#underWay > 0) return;
    this.#idle = this.#clock.after(IDLE_MS, () => {
      void this.#worker?.terminate();
      this.#worker = undefined;
    });
  }
}
