/**
 * Runs one build in threads, so that gossip and HTTP never wait for it. The main thread has the
 * network connections and sends each blob to a free decoder (decoder-thread.ts). The tree thread
 * (tree-thread.ts) takes their output in order. Errors travel the same way as the data, so the
 * lowest damaged layer is reported, whichever thread is faster.
 */
import { rm } from "node:fs/promises";
import type { PackedBuildHooks, ResolvedImage } from "../domain/index.ts";
import { isAppError, untilAborted, withTimeLimit } from "../domain/core.ts";
import { realClock as clock } from "../system/clock.ts";
import type { BuildMeter } from "./build-meter.ts";
import {
  returnMemory,
  returnThread,
  takeMemory,
  takeThread,
  type BuildThread,
} from "./build-threads.ts";
import { createPipe, PipeWriter } from "./layer-pipe.ts";
import { evenPieces } from "../formats/compression/pieces.ts";
import {
  toBuildError,
  type PipeEnd,
  type TreeInput,
  type TreeListener,
} from "./rootfs-messages.ts";
import type { RunRequest, RunResult } from "./rootfs-run.ts";
import type { LayerFacts } from "./layers/layer-content.ts";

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
  readonly thread: BuildThread;
  readonly blobs: PipeEnd;
  /** Resolves when the thread has finished with this build, or has died. */
  readonly done: Promise<void>;
}

const MIB = 1024 * 1024;
/** Two decoders of gzip deliver as much as the tree thread can take. A third only costs memory. */
const MAX_DECODERS = 2;
/** A smaller blob is decoded before another thread has started. */
const WORTH_A_THREAD_BYTES = 4 * MIB;
/** Memory for decoded data that waits for the tree thread, of all decoders together. */
const AHEAD_BYTES = 16 * MIB;

interface ThreadPlan {
  readonly decoders: number;
  /** Sizes of the pipes to and from each decoder. */
  readonly blobPipeBytes: number;
  readonly contentPipeBytes: number;
  /** The layers for the decoders. Each diff id is either here or in `treeDiffIds`. */
  readonly layers: readonly LayerFacts[];
  readonly treeDiffIds: readonly string[];
}

/**
 * Divides a build's work and memory among its threads. The result's bytes don't depend on it.
 * @param first the lowest layer that is read
 */
function planThreads(layers: readonly LayerFacts[], cores: number, first = 0): ThreadPlan {
  const large = layers.slice(first).filter(({ sizeBytes }) => sizeBytes >= WORTH_A_THREAD_BYTES);
  const decoders = Math.max(1, Math.min(large.length, cores, MAX_DECODERS));
  // The tree thread would wait for a layer that can't be decoded ahead, so it shares the hashing.
  const isShared = ({ digest, diffId, sizeBytes }: LayerFacts) =>
    digest !== diffId && (decoders === 1 || sizeBytes > AHEAD_BYTES);
  return {
    decoders,
    blobPipeBytes: 2 * MIB,
    contentPipeBytes: AHEAD_BYTES / decoders,
    layers: layers.map((layer) => (isShared(layer) ? { ...layer, diffId: "" } : layer)),
    treeDiffIds: layers.map((layer) => (isShared(layer) ? layer.diffId : "")),
  };
}

export class ThreadBuild {
  readonly #input: ThreadBuildInput;
  /** Ends the source's streams when the build is over. */
  readonly #stop = new AbortController();
  readonly #decoders: Decoder[] = [];
  /** Errors of the source by layer. They would lose their class and cause between threads. */
  readonly #sourceErrors = new Map<unknown, Error>();
  readonly #memories: SharedArrayBuffer[] = [];
  #tree: BuildThread | undefined;
  #nextLayer: number;
  #treeFailed = false;

  constructor(input: ThreadBuildInput) {
    this.#input = input;
    const { output } = input.request;
    this.#nextLayer = "states" in output ? output.states.length : 0;
  }

  async run(): Promise<RunResult> {
    const { request, signal } = this.#input;
    const bytes = request.layers
      .slice(this.#nextLayer)
      .reduce((sum, layer) => sum + layer.sizeBytes, 0);
    let result: RunResult | undefined;
    try {
      const building = new Promise<RunResult>((resolve, reject) => {
        this.#buildTree(this.#startDecoders(reject)).then(resolve, reject);
      });
      result = await untilAborted(building, signal);
      return result;
    } catch (error) {
      await this.#tree?.worker.terminate();
      // A thread that fails removes its file. A thread that is terminated or crashes can't.
      const isLeft = this.#tree !== undefined && !this.#treeFailed;
      const { output } = request;
      if (isLeft && "path" in output) await rm(output.path, { force: true });
      throw error;
    } finally {
      this.#stop.abort();
      const reuse = (thread: BuildThread) => returnThread(thread, bytes);
      const decoders = this.#decoders.map((decoder) => stopDecoder(decoder, result && reuse));
      await Promise.all([this.#tree && result && reuse(this.#tree), ...decoders]);
      if (result !== undefined) this.#memories.forEach(returnMemory);
    }
  }

  #openPipe(bytes: number): ReturnType<typeof createPipe> {
    const memory = takeMemory(bytes);
    this.#memories.push(memory);
    return createPipe(memory);
  }

  #startDecoders(onCrash: (error: unknown) => void): TreeInput {
    const { request, entry, cores } = this.#input;
    const plan = planThreads(request.layers, cores, this.#nextLayer);
    const contents = Array.from({ length: plan.decoders }, () => {
      const [to, from] = [
        this.#openPipe(plan.blobPipeBytes),
        this.#openPipe(plan.contentPipeBytes),
      ];
      const ends = { blobs: to.reading, contents: from.writing };
      const thread = takeThread(entry, "decoder");
      const done = thread.remote.decode({ layers: plan.layers, ...ends }).catch(onCrash);
      this.#decoders.push({ thread, done, blobs: to.writing });
      return from.reading;
    });
    return { request, contents, diffIds: plan.treeDiffIds };
  }

  async #buildTree(input: TreeInput): Promise<RunResult> {
    const { entry, meter, hooks } = this.#input;
    const { link, remote } = (this.#tree = takeThread(entry, "tree"));
    const listener: TreeListener = {
      onEntries: (entries) => hooks.onEntries(entries),
      onState: (layer, state) => hooks.onState(layer, state),
      onProgress: (progress) => meter.onRun(progress),
    };
    link.serve(listener);
    const building = remote.buildTree(input);
    for (const { blobs } of this.#decoders) void this.#feed(blobs);
    try {
      return await building;
    } catch (error) {
      this.#treeFailed = !link.isCloseReason(error);
      if (!isAppError(error)) throw error;
      throw this.#sourceErrors.get(error.meta["source_layer"]) ?? error;
    }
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
        this.#sourceErrors.set(layer, error instanceof Error ? error : toBuildError(error));
        const meta = { source_layer: layer };
        pipe.end(layer, { code: "internal", message: "the image's source failed", meta });
      }
    }
    end.port.close();
  }
}

/** @param reuse takes the thread after a successful build; without it, the thread exits */
async function stopDecoder(
  { thread, blobs, done }: Decoder,
  reuse: ((thread: BuildThread) => Promise<void>) | undefined,
): Promise<void> {
  blobs.port.close();
  if (reuse === undefined) thread.remote.exitWhenDone.notify();
  const stopping = (reuse === undefined ? thread.exited : done).then(() => true);
  const hasStopped = await withTimeLimit(stopping, { clock, ms: DECODER_END_MS });
  await (hasStopped ? reuse?.(thread) : thread.worker.terminate());
}
