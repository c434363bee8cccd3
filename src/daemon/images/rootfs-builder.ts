/** Implements `RootfsBuilder`. Each build runs in threads of its own (thread-build.ts). */
import { availableParallelism } from "node:os";
import type { Clock, ResolvedImage, RootfsBuilder, RootfsBuildResult } from "../../domain/index.ts";
import { BuildMeter } from "./build-meter.ts";
import { THREAD_ENTRY } from "./build-threads.ts";
import { FREE_BYTES } from "./free-space.ts";
import { LAYER_LIMITS, type LayerLimits } from "../../formats/tar/limits.ts";
import { evenPieces, ownMemory } from "../../formats/compression/pieces.ts";
import { withLocationInMessage } from "../../formats/image-error.ts";
import type { RunHooks, RunRequest, RunResult } from "./rootfs-run.ts";
import { ThreadBuild } from "./thread-build.ts";

type BuildOptions = Parameters<RootfsBuilder["build"]>[2];

export interface RootfsBuilderDeps {
  readonly clock: Clock;
  readonly limits?: Partial<LayerLimits>;
  /**
   * Entry point of the build thread. Null runs builds on the caller's thread. That also happens if
   * this file runs as TypeScript (under vitest), where a thread could not load its entry.
   */
  readonly threadEntry?: URL | null;
  /** Number of cores that a build may use. Defaults to those of the process. */
  readonly cores?: number;
}

export function createRootfsBuilder(deps: RootfsBuilderDeps): RootfsBuilder {
  const threadEntry = deps.threadEntry === undefined ? THREAD_ENTRY : deps.threadEntry;
  return {
    async build(image, outputPath, options) {
      options.signal?.throwIfAborted();
      const meter = new BuildMeter(deps.clock, image.layers, options.onProgress);
      const request: RunRequest = {
        outputPath,
        imageDigest: image.digest,
        layers: image.layers.map(({ digest, diffId, sizeBytes }) => {
          return { digest, diffId, sizeBytes };
        }),
        inject: options.inject ?? {},
        freeBytes: options.freeBytes ?? FREE_BYTES,
        sync: options.sync,
        limits: { ...LAYER_LIMITS, ...deps.limits },
      };
      const { signal } = options;
      const cores = deps.cores ?? availableParallelism();
      const work =
        threadEntry === null
          ? buildHere(request, image, options, meter)
          : new ThreadBuild({ request, image, meter, signal, cores, entry: threadEntry }).run();
      const result = await work.catch((error: unknown) => {
        throw withLocationInMessage(error, image);
      });
      return toBuildResult(result, meter);
    },
  };
}

const toBuildResult = (result: RunResult, meter: BuildMeter): RootfsBuildResult => ({
  ...result,
  timings: meter.end(),
});

async function buildHere(
  request: RunRequest,
  image: ResolvedImage,
  { signal }: BuildOptions,
  meter: BuildMeter,
): Promise<RunResult> {
  const { layerContent } = await import("./layers/layer-content.ts");
  const { runBuild } = await import("./rootfs-run.ts");
  const hooks: RunHooks = {
    signal,
    openContent: (index, facts) => {
      const blob = image.openLayer(index, { signal, onBytes: meter.onBytes });
      return layerContent(facts, evenPieces(blob, ownMemory()), ownMemory());
    },
    onProgress: (progress) => {
      meter.onRun(progress);
    },
  };
  return runBuild(request, hooks);
}
