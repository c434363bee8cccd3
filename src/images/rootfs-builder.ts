/** Implements `RootfsBuilder`. Each build runs in threads of its own (thread-build.ts). */
import { hash } from "node:crypto";
import type {
  Clock,
  PackedBuildHooks,
  PackedBuildResult,
  ResolvedImage,
  RootfsBuilder,
  RootfsBuildOptions,
  LayerDescriptor,
} from "../domain/index.ts";
import { isAppError, PART_KEY_CHARACTERS } from "../domain/core.ts";
import { usableCores } from "../system/processes/own-limits.ts";
import { BuildMeter } from "./build-meter.ts";
import { THREAD_ENTRY } from "./build-threads.ts";
import { FREE_BYTES } from "./free-space.ts";
import { LAYER_LIMITS, type LayerLimits } from "../formats/tar/limits.ts";
import { evenPieces, ownMemory } from "../formats/compression/pieces.ts";
import { withLocationInMessage } from "../formats/image-error.ts";
import type { RunHooks, RunRequest, RunResult } from "./rootfs-run.ts";
import { ThreadBuild, type ThreadBuildInput } from "./thread-build.ts";

/** A build into a file has nothing to report about packs. */
const NO_PACKS: PackedBuildHooks = { onEntries: () => undefined, onState: () => undefined };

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

/** The version of the placement of file data, which both formats of images have in common. */
const DATA_VERSION = 1;
/** Increase it when a state's encoding changes, or what a layer leaves in a state. */
const STATE_VERSION = 1;

/**
 * Names the states of a conversion after each of its layers. A key includes the blob and not only
 * its content, because the extents of very large files depend on where the pieces of the decoded
 * blob end. It includes the project, so that nobody gets another project's layer by naming its
 * digest.
 */
function listLayerKeys(
  layers: readonly LayerDescriptor[],
  project: string | undefined,
  limits: LayerLimits,
): string[] {
  const keys: string[] = [];
  let chain = JSON.stringify([DATA_VERSION, STATE_VERSION, limits, project ?? null]);
  for (const { digest, diffId, sizeBytes, compression } of layers) {
    if (diffId === "") break;
    // The blob decides about its compression, whatever a manifest declares.
    const blob = digest === "" ? compression : digest;
    chain = hash("sha256", JSON.stringify([chain, blob, diffId, sizeBytes]));
    keys.push(chain.slice(0, PART_KEY_CHARACTERS));
  }
  return keys;
}

export function createRootfsBuilder(deps: RootfsBuilderDeps): Required<RootfsBuilder> {
  const entry = deps.threadEntry === undefined ? THREAD_ENTRY : deps.threadEntry;
  const limits = { ...LAYER_LIMITS, ...deps.limits };

  async function attempt(
    image: ResolvedImage,
    output: RunRequest["output"],
    options: RootfsBuildOptions,
    hooks: PackedBuildHooks,
  ): Promise<PackedBuildResult> {
    const { signal } = options;
    signal?.throwIfAborted();
    const skipped = "states" in output ? output.states.length : 0;
    const meter = new BuildMeter(deps.clock, image.layers, options.onProgress, skipped);
    const request: RunRequest = {
      output,
      format: options.format ?? 1,
      imageDigest: image.digest,
      layers: image.layers.map(({ digest, diffId, sizeBytes }) => {
        return { digest, diffId, sizeBytes };
      }),
      inject: options.inject ?? {},
      freeBytes: options.freeBytes ?? FREE_BYTES,
      limits,
    };
    const input = { request, image, meter, signal, hooks };
    const cores = deps.cores ?? usableCores();
    const work =
      entry === null ? buildHere(input) : new ThreadBuild({ ...input, cores, entry }).run();
    const result = await work.catch((error: unknown) => {
      throw withLocationInMessage(error, image);
    });
    return { ...result, timings: meter.end() };
  }

  /** Layers are verified while they are unpacked, so a damaged one costs the work until then. */
  const build: typeof attempt = async (image, output, options, hooks) => {
    for (;;) {
      try {
        return await attempt(image, output, options, hooks);
      } catch (error) {
        // Damage also shows as an invalid archive, long before the digest is known.
        if (!isAppError(error) || !error.code.startsWith("image_")) throw error;
        const { layer } = error.meta;
        const mirror =
          typeof layer === "number" ? await image.rejectLayer?.(layer, error) : undefined;
        if (mirror === undefined) throw error;
        options.onLog?.(`converting again without the mirror ${mirror}: ${error.message}`);
      }
    }
  };

  return {
    async build(image, path, options) {
      const file = { path, sync: options.sync };
      if (options.format !== 2) return build(image, file, options, NO_PACKS);
      const { buildThroughPacks } = await import("./scratch-packs.ts");
      return buildThroughPacks(file, options.signal, (output, onEntries) =>
        build(image, output, options, { ...NO_PACKS, onEntries }),
      );
    },
    packed: {
      listKeys: (image, project) => listLayerKeys(image.layers, project, limits),
      build: (image, output, options) => build(image, output, options, options),
    },
  };
}

async function buildHere(input: Omit<ThreadBuildInput, "cores" | "entry">): Promise<RunResult> {
  const { request, image, meter, signal } = input;
  const { layerContent } = await import("./layers/layer-content.ts");
  const { runBuild } = await import("./rootfs-run.ts");
  const hooks: RunHooks = {
    ...input.hooks,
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
