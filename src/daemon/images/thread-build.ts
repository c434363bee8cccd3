/**
 * Runs one build in threads, so that gossip and HTTP never wait for it. The main thread has the
 * network connections and sends each blob to a free decoder (decoder-thread.ts). The tree thread
 * (tree-thread.ts) takes their output in order. Errors travel the same way as the data, so the
 * lowest damaged layer is reported, whichever thread is faster.
 */
import { rm } from "node:fs/promises";
import type { Worker } from "node:worker_threads";
import type { PackedBuildHooks, ResolvedImage } from "../../domain/index.ts";
import { AppError } from "../../domain/core.ts";
import type { BuildMeter } from "./build-meter.ts";
import { returnThread, takeThread } from "./build-threads.ts";
import { createPipe, PipeWriter } from "./layer-pipe.ts";
import { evenPieces } from "../../formats/compression/pieces.ts";
import { imageError } from "../../formats/image-error.ts";
import type { FromThread, PipeEnd, ThreadInput } from "./rootfs-messages.ts";
import { deserializeError, serializeError } from "./rootfs-messages.ts";
import type { RunRequest, RunResult } from "./rootfs-run.ts";
import { planThreads } from "./thread-plan.ts";

/** Time for a decoder to stop by itself. Terminating it would leave its `xz` behind as a zombie. */
const DECODER_END_MS = 5_000;

export interface ThreadBuildInput {
  readonly request: RunRequest;
  readonly image: ResolvedImage;
  readonly meter: BuildMeter;
  readonly hooks: PackedBuildHooks;
  readonly signal: AbortSignal | undefined;
  readonly entry: URL;
  readonly cores: number;
}

interface Decoder {
  readonly worker: Worker;
  readonly blobs: PipeEnd;
  /** Resolves when it waits for another build. */
  readonly idle: Promise<unknown>;
  readonly exited: Promise<unknown>;
}

export class ThreadBuild {
  readonly #input: ThreadBuildInput;
  /** Ends the source's streams when the build is over. */
  readonly #stop = new AbortController();
  readonly #decoders: Decoder[] = [];
  /** Errors of the source by layer. They would lose their class and cause between threads. */
  readonly #sourceErrors = new Map<unknown, Error>();
  #tree: Worker | undefined;
  #nextLayer: number;
  #treeFailed = false;

  constructor(input: ThreadBuildInput) {
    this.#input = input;
    const { output } = input.request;
    this.#nextLayer = "states" in output ? output.states.length : 0;
  }

  async run(): Promise<RunResult> {
    const { request, entry } = this.#input;
    const bytes = request.layers
      .slice(this.#nextLayer)
      .reduce((sum, one) => sum + one.sizeBytes, 0);
    let result: RunResult | undefined;
    try {
      result = await new Promise<RunResult>((resolve, reject) => {
        this.#tree = this.#start(reject);
        this.#follow(this.#tree, resolve, reject);
      });
      return result;
    } catch (error) {
      await this.#tree?.terminate();
      // A thread that fails removes its file. A thread that is terminated or crashes can't.
      const isLeft = this.#tree !== undefined && !this.#treeFailed;
      const { output } = request;
      if (isLeft && "path" in output) await rm(output.path, { force: true });
      throw error;
    } finally {
      this.#stop.abort();
      const reuse = (worker: Worker, role: ThreadInput["role"]) =>
        returnThread(worker, entry, role, bytes);
      const decoders = this.#decoders.map((decoder) => stopDecoder(decoder, result && reuse));
      await Promise.all([this.#tree && result && reuse(this.#tree, "tree"), ...decoders]);
    }
  }

  /** Starts all threads, and returns the tree thread. */
  #start(onCrash: (error: Error) => void): Worker {
    const { request, entry, cores } = this.#input;
    const spawn = (input: ThreadInput, ends: readonly PipeEnd[]) => {
      const worker = takeThread(entry, input.role);
      const ports = ends.map(({ port }) => port);
      worker.postMessage(input, ports);
      return worker.on("error", (error) => onCrash(crashError(error)));
    };
    const plan = planThreads(request.layers, cores, this.#nextLayer);
    const contents = Array.from({ length: plan.decoders }, () => {
      const [to, from] = [createPipe(plan.blobPipeBytes), createPipe(plan.contentPipeBytes)];
      const ends = { blobs: to.reading, contents: from.writing };
      const worker = spawn({ role: "decoder", layers: plan.layers, ...ends }, Object.values(ends));
      const idle = new Promise((resolve) => worker.once("message", resolve));
      const exited = new Promise((resolve) => worker.once("exit", resolve));
      this.#decoders.push({ worker, idle, exited, blobs: to.writing });
      return from.reading;
    });
    return spawn({ role: "tree", request, contents, diffIds: plan.treeDiffIds }, contents);
  }

  #follow(tree: Worker, resolve: (result: RunResult) => void, reject: (error: Error) => void) {
    const { signal, meter, hooks } = this.#input;
    const onAbort = () => reject(signal?.reason as Error);
    signal?.addEventListener("abort", onAbort, { once: true, signal: this.#stop.signal });
    tree.on("message", (message: FromThread) => {
      if (message.kind === "progress") meter.onRun(message.progress);
      else if (message.kind === "entries") hooks.onEntries(message.entries);
      else if (message.kind === "state") hooks.onState(message.layer, message.state);
      else if (message.kind === "done") resolve(message.result);
      else {
        this.#treeFailed = true;
        const { error } = message;
        reject(this.#sourceErrors.get(error.meta["source_layer"]) ?? deserializeError(error));
      }
    });
    tree.on("exit", (code) => {
      reject(new AppError("internal", `the build thread ended early with code ${code}`));
    });
    for (const { blobs } of this.#decoders) void this.#feed(blobs);
  }

  /** Sends a decoder the lowest unassigned layer, until all layers are assigned. Never rejects. */
  async #feed(end: PipeEnd): Promise<void> {
    const { image, meter } = this.#input;
    const { signal } = this.#stop;
    const pipe = new PipeWriter(end);
    const mayGoOn = () => this.#sourceErrors.size === 0 && !signal.aborted;
    while (this.#nextLayer < image.layers.length && mayGoOn()) {
      const layer = this.#nextLayer++;
      try {
        const source = image.openLayer(layer, { signal, onBytes: meter.onBytes });
        for await (const bytes of evenPieces(source, pipe.lend)) await pipe.write(layer, bytes);
        pipe.end(layer);
      } catch (error) {
        this.#sourceErrors.set(
          layer,
          error instanceof Error ? error : deserializeError(serializeError(error)),
        );
        const meta = { source_layer: layer };
        pipe.end(layer, { code: "internal", message: "the image's source failed", meta });
      }
    }
    end.port.close();
  }
}

/** @param reuse takes the thread after a successful build; without it, the thread exits */
async function stopDecoder(
  { worker, blobs, idle, exited }: Decoder,
  reuse: ((worker: Worker, role: "decoder") => Promise<void>) | undefined,
): Promise<void> {
  blobs.port.close();
  if (reuse === undefined) worker.postMessage(null);
  const timer = setTimeout(() => void worker.terminate(), DECODER_END_MS);
  await (reuse === undefined ? exited : Promise.race([idle, exited]));
  clearTimeout(timer);
  await reuse?.(worker, "decoder");
}

function crashError(error: unknown): AppError {
  if (error instanceof Error && "code" in error && error.code === "ERR_WORKER_OUT_OF_MEMORY") {
    return imageError("out_of_memory", "the image has too many entries for the memory of a build");
  }
  return new AppError("internal", "the build thread crashed", { cause: error });
}
