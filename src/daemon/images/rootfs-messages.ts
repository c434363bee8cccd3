/** Messages between the daemon's main thread and the threads of a build. */
import type { MessagePort } from "node:worker_threads";
import type { ErrorCode, ErrorMeta, LayerState, PackageQuery } from "../../domain/index.ts";
import { AppError, ERRORS, isAppError } from "../../domain/core.ts";
import type { LayerFacts } from "./layers/layer-content.ts";
import type { RunProgress, RunRequest, RunResult } from "./rootfs-run.ts";

/** Parts of an error that can be sent between threads, which would lose its class and cause. */
export interface SerializedError {
  readonly code: ErrorCode;
  readonly message: string;
  readonly meta: ErrorMeta;
  /** The stack is for logs only: users see the messages of an error and its causes. */
  readonly cause?: { readonly message: string; readonly stack: string };
}

export type FromThread =
  | { readonly kind: "progress"; readonly progress: RunProgress }
  | { readonly kind: "entries"; readonly entries: Uint8Array }
  | { readonly kind: "state"; readonly layer: number; readonly state: LayerState }
  | { readonly kind: "done"; readonly result: RunResult }
  | { readonly kind: "failed"; readonly error: SerializedError };

/** One end of a pipe (layer-pipe.ts). */
export interface PipeEnd {
  readonly memory: SharedArrayBuffer;
  readonly port: MessagePort;
}

export interface DecoderInput {
  readonly role: "decoder";
  readonly layers: readonly LayerFacts[];
  readonly blobs: PipeEnd;
  readonly contents: PipeEnd;
}

export interface TreeInput {
  readonly role: "tree";
  readonly request: RunRequest;
  /** One pipe from each decoder. */
  readonly contents: readonly PipeEnd[];
  /** Diff ids by layer; empty where the decoder checks it. */
  readonly diffIds: readonly string[];
}

export interface PackagesInput {
  readonly role: "packages";
  readonly query: PackageQuery;
}

export type ThreadInput = DecoderInput | TreeInput | PackagesInput;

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

/** Keeps only values that can be sent between threads. */
const plainMeta = (meta: ErrorMeta): ErrorMeta => JSON.parse(JSON.stringify(meta)) as ErrorMeta;
