/**
 * Worker thread that reads large files in full, so that gossip and HTTP on the main thread never
 * wait for it. Each task has its own port; closing the port cancels the task.
 */
import { parentPort, type MessagePort } from "node:worker_threads";
import type { ReadManifest } from "../../../domain/index.ts";
import { runPackTask, type PackTaskName } from "../../../formats/packs/pack-tasks.ts";
import { hashChunks, readManifest } from "./file-manifest.ts";
import { sumFile } from "./file-sum.ts";

interface FileTask {
  readonly path: string;
  /** The part whose manifest is wanted; absent for the sum of the whole file. */
  readonly range?: Omit<NonNullable<Parameters<ReadManifest>[1]>, "signal">;
}

/** A task, as the main thread sends it along with a port. */
export type Task =
  | FileTask
  | { readonly bytes: Uint8Array; readonly chunkBytes: number }
  | { readonly packTask: PackTaskName; readonly input: unknown };

/** The response to a task, sent through its port. */
export type TaskResponse =
  | { readonly result: unknown }
  /** An error loses its code between threads. */
  | { readonly error: Error; readonly code?: string | undefined };

async function carryOut(task: Task, port: MessagePort): Promise<void> {
  const stop = new AbortController();
  port.once("close", () => stop.abort());
  port.start();
  const response = (message: TaskResponse, transfer: ArrayBuffer[] = []) =>
    port.postMessage(message, transfer);
  try {
    if ("bytes" in task) return response({ result: await hashChunks(task.bytes, task.chunkBytes) });
    if ("packTask" in task) {
      return response({
        result: await runPackTask(task.packTask, task.input as never, stop.signal),
      });
    }
    const { path, range } = task;
    if (range === undefined) return response({ result: await sumFile(path, stop) });
    const result = await readManifest(path, { ...range, signal: stop.signal });
    response({ result }, [result.manifest.hashes.buffer as ArrayBuffer]);
  } catch (error) {
    response({ error: error as Error, code: (error as NodeJS.ErrnoException).code });
  }
}

parentPort?.on("message", (task: Task & { port: MessagePort }) => void carryOut(task, task.port));
