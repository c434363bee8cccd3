/**
 * Builds one filesystem from one image: all layers in the manifest's order, then the injected
 * files, then the filesystem's own structures. Runs in the tree thread (tree-thread.ts), or on the
 * caller's thread in tests, where a thread can't load TypeScript.
 */
import { createHash } from "node:crypto";
import type {
  InjectInputs,
  PackedBuildHooks,
  PackedBuildResult,
  PackedOutput,
  RootfsBuildProgress,
  RootfsFormat,
} from "../domain/index.ts";
import { INODE_BYTES } from "../formats/ext4/layout.ts";
import { LayerMetadata } from "./layer-metadata.ts";
import { LayerStates } from "./layer-states.ts";
import type { LayerFacts, Piece } from "./layers/layer-content.ts";
import type { LayerRun } from "./layers/layer-stream.ts";
import type { LayerLimits } from "../formats/tar/limits.ts";
import { injectFiles } from "./layers/inject.ts";
import { parseCas } from "./layers/ca.ts";
import { applyLayer } from "./layers/layer-stream.ts";
import { Overlay } from "./layers/overlay.ts";
import { Ext4Writer } from "./ext4/writer.ts";
import { PackOutput } from "./ext4/pack-output.ts";
import { readPackages } from "./packages/read-packages.ts";

/**
 * Everything that determines a build, except the layers' bytes. It is sent to the thread as it is.
 */
export interface RunRequest {
  readonly output: { readonly path: string; readonly sync: boolean } | PackedOutput;
  /** Format 2 needs packs as its output. */
  readonly format: RootfsFormat;
  /** Digest of the image, `sha256:<hex>`. */
  readonly imageDigest: string;
  readonly layers: readonly LayerFacts[];
  readonly inject: InjectInputs;
  readonly freeBytes: number;
  readonly limits: LayerLimits;
}

export type RunResult = Required<Omit<PackedBuildResult, "timings">>;

export type RunProgress = Pick<
  RootfsBuildProgress,
  "completedLayers" | "entries" | "writtenBytes" | "phase"
>;

export interface RunHooks extends PackedBuildHooks {
  /** Opens the tar archive of a layer. Reading it to its end checks its digests. */
  openContent(index: number, facts: LayerFacts): AsyncIterable<Piece>;
  /** Called for every piece, so it must be cheap. */
  onProgress(progress: RunProgress): void;
  readonly signal?: AbortSignal;
}

async function openTree(request: RunRequest, hooks: RunHooks) {
  const { output, freeBytes } = request;
  const options = { uuid: filesystemUuid(request), freeBytes };
  if ("path" in output) {
    return { writer: await Ext4Writer.create(output.path, { ...options, sync: output.sync }) };
  }
  const packs = new PackOutput(output.ticket, hooks.onEntries);
  const writer = new Ext4Writer(packs, options);
  const metadata =
    request.format === 1
      ? undefined
      : new LayerMetadata(writer, packs, { ...options, hashSeed: deriveSeed(request) });
  const states = new LayerStates(writer, packs, { ...output, metadata, onState: hooks.onState });
  return { writer, states, metadata };
}

/**
 * Builds the filesystem, and removes its file after a failure.
 * @throws AppError image_refused, image_too_large, image_digest_mismatch, ca_invalid,
 * artifact_corrupt, and errors of the layers' sources
 */
export async function runBuild(request: RunRequest, hooks: RunHooks): Promise<RunResult> {
  const { inject, limits } = request;
  // Checked first, so that an invalid certificate does not waste a build.
  if (inject.caPem !== undefined) parseCas(inject.caPem);
  const { writer, states, metadata } = await openTree(request, hooks);
  try {
    const tree = states?.tree ?? writer;
    const overlay = new Overlay(tree, limits);
    const report = (phase: RunProgress["phase"]): void => {
      const { entries, bytes } = overlay.counts;
      hooks.onProgress({ completedLayers, entries, writtenBytes: bytes - restoredBytes, phase });
    };
    const run: LayerRun = {
      tree,
      overlay,
      limits,
      expandedBytes: 0,
      blobBytes: 0,
      signal: hooks.signal,
      onPiece: () => report("UNPACKING"),
    };
    let completedLayers = (await states?.restore(run)) ?? 0;
    const restoredBytes = overlay.counts.bytes;
    for (const layer of request.layers.slice(completedLayers)) {
      await applyLayer(run, completedLayers, hooks.openContent(completedLayers, layer));
      await states?.save(run);
      completedLayers++;
      report("UNPACKING");
    }
    hooks.signal?.throwIfAborted();
    report("BUILDING_EXT4");
    const injected = await injectFiles(writer, inject, limits);
    const made = (await metadata?.finish(run)) ?? {
      packages: await readPackages(writer, limits, overlay.notes),
      ...(await writer.finish()),
    };
    hooks.signal?.throwIfAborted();
    const { entries, bytes } = overlay.counts;
    const layerBytes = states?.layerBytes ?? [];
    const otherBytes = layerBytes.reduce((rest, bytes) => rest - bytes, bytes);
    const ownBytes = otherBytes + (inject.envd?.length ?? 0) + made.entries * INODE_BYTES;
    return {
      ...made,
      entries,
      inject: injected,
      notes: overlay.dropped.lines(),
      partBytes: [...layerBytes, ownBytes],
    };
  } catch (error) {
    await writer.abort();
    throw error;
  }
}

/** The key of every state includes the lowest layer's diff id. */
function deriveSeed({ layers }: RunRequest): Buffer {
  const text = `templatecenter seed\0${layers[0]?.diffId ?? ""}`;
  return createHash("sha256").update(text).digest().subarray(0, 16);
}

/**
 * Derives the filesystem's UUID from the build's inputs, so that equal inputs give equal bytes (RFC
 * 9562 version 8).
 */
function filesystemUuid(request: RunRequest): Buffer {
  const hash = createHash("sha256");
  hash.update(`templatecenter rootfs ${request.format}\0${request.imageDigest}\0`);
  for (const [name, bytes] of [
    ["ca", request.inject.caPem],
    ["envd", request.inject.envd],
  ] as const) {
    if (bytes === undefined) continue;
    hash.update(`${name} ${createHash("sha256").update(bytes).digest("hex")}\0`);
  }
  const uuid = hash.digest().subarray(0, 16);
  uuid[6] = ((uuid[6] as number) & 0x0f) | 0x80;
  uuid[8] = ((uuid[8] as number) & 0x3f) | 0x80;
  return uuid;
}
