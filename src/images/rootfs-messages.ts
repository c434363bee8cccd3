/** Calls between the daemon's main thread and the threads of a build. */
import type { MessagePort } from "node:worker_threads";
import type {
  ErrorCode,
  ErrorMeta,
  PackageList,
  PackageQuery,
  PackedBuildHooks,
} from "../domain/index.ts";
import { AppError, ERRORS, isAppError } from "../domain/core.ts";
import type { LayerFacts } from "./layers/layer-content.ts";
import type { RunProgress, RunRequest, RunResult } from "./rootfs-run.ts";

/** Parts of an error that can be sent through a pipe, which would lose its class and cause. */
export interface SerializedError {
  readonly code: ErrorCode;
  readonly message: string;
  readonly meta: ErrorMeta;
  /** The stack is for logs only: users see the messages of an error and its causes. */
  readonly cause?: { readonly message: string; readonly stack: string };
}

/** One end of a pipe (layer-pipe.ts). */
export interface PipeEnd {
  readonly memory: SharedArrayBuffer;
  readonly port: MessagePort;
}

export interface DecoderInput {
  readonly layers: readonly LayerFacts[];
  readonly blobs: PipeEnd;
  readonly contents: PipeEnd;
}

export interface TreeInput {
  readonly request: RunRequest;
  /** One pipe from each decoder. */
  readonly contents: readonly PipeEnd[];
  /** Diff ids by layer; empty where the decoder checks it. */
  readonly diffIds: readonly string[];
}

export type Role = "decoder" | "tree" | "packages";

export interface ThreadMethods {
  decode(input: DecoderInput): Promise<void>;
  buildTree(input: TreeInput): Promise<RunResult>;
  listPackages(query: PackageQuery): Promise<PackageList | undefined>;
  /** Lets the thread exit when its pipes are closed and its child processes have ended. */
  exitWhenDone(): void;
}

/** What the main thread serves to the tree thread during a build. */
export interface TreeListener extends PackedBuildHooks {
  readonly onProgress: (progress: RunProgress) => void;
}

export function serializeError(error: unknown): SerializedError {
  const inner = error instanceof AppError ? error.cause : error;
  const cause =
    inner instanceof Error ? { message: inner.message, stack: inner.stack ?? "" } : undefined;
  if (isAppError(error)) {
    return { code: error.code, message: error.message, meta: plainMeta(error.meta), cause };
  }
  return { code: "internal", message: "the root filesystem build failed", meta: {}, cause };
}

export function deserializeError(parts: SerializedError): AppError {
  const code = parts.code in ERRORS ? parts.code : "internal";
  const cause = parts.cause && Object.assign(new Error(parts.cause.message), parts.cause);
  return new AppError(code, parts.message, { meta: parts.meta, cause });
}

/** Gives a failure the form that it would have after a pipe. */
export const toBuildError = (error: unknown): AppError => deserializeError(serializeError(error));

/** Keeps only values that can be sent between threads. */
const plainMeta = (meta: ErrorMeta): ErrorMeta => JSON.parse(JSON.stringify(meta)) as ErrorMeta;
