/** Starts a thread with a `ThreadLink` to it, and gives that thread its end of the link. */
import assert from "node:assert";
import { Worker, parentPort, type WorkerOptions } from "node:worker_threads";
import type { Remote } from "./remote.ts";
import { ThreadLink } from "./thread-link.ts";

export interface LinkedThread<Methods> {
  /** Keeps the process alive until its `unref`. */
  readonly worker: Worker;
  readonly link: ThreadLink;
  readonly remote: Remote<Methods>;
}

interface StartOptions extends Pick<WorkerOptions, "name" | "workerData" | "resourceLimits"> {
  /**
   * Returns the error of the calls that the thread leaves unanswered at its exit, and of later calls.
   * @param crash the thread's uncaught error, if there was one
   */
  readonly toExitError: (crash: unknown) => Error;
  /** Gets the failures of the thread's notifications, which are otherwise uncaught errors. */
  readonly onError?: (error: unknown) => void;
}

function rethrow(error: unknown): never {
  throw error;
}

/** Uses the worker's own port, because Node.js delivers its last messages before the exit. */
export function startThread<Methods>(
  entry: URL | string,
  { toExitError, onError = rethrow, ...options }: StartOptions,
): LinkedThread<Methods> {
  const worker = new Worker(entry, { ...options, execArgv: [] });
  const link = new ThreadLink(worker, onError);
  let crash: unknown;
  worker.on("error", (error) => (crash = error));
  worker.once("exit", () => link.close(toExitError(crash)));
  return { worker, link, remote: link.connect<Methods>() };
}

/** @param onError gets the failures of the parent's notifications, which otherwise end this thread */
export function linkToParent(onError: (error: unknown) => void = rethrow): ThreadLink {
  assert(parentPort !== null, "only a worker thread has a parent");
  return new ThreadLink(parentPort, onError);
}
