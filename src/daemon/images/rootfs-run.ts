/**
 * Builds one filesystem file from one image: all layers in the manifest's order, then the injected
 * files, then the filesystem's own structures. Runs in the tree thread (tree-thread.ts), or on the
 * caller's thread in tests, where a thread can't load TypeScript.
 */
import { createHash } from "node:crypto";
import type { InjectInputs, RootfsBuildProgress, RootfsBuildResult } from "../../domain/index.ts";
import type { LayerFacts, Piece } from "./layers/layer-content.ts";
import type { LayerRun } from "./layers/layer-stream.ts";
import type { LayerLimits } from "../../formats/tar/limits.ts";
import { injectFiles } from "./layers/inject.ts";
import { parseCa } from "./layers/ca.ts";
import { applyLayer } from "./layers/layer-stream.ts";
import { Overlay } from "./layers/overlay.ts";
import { Ext4Writer } from "./ext4/writer.ts";
import { readPackages } from "./packages/read-packages.ts";

/**
 * Everything that determines a build, except the layers' bytes. It is sent to the thread as it is.
 */
export interface RunRequest {
  readonly outputPath: string;
  /** Digest of the image, `sha256:<hex>`. */
  readonly imageDigest: string;
  readonly layers: readonly LayerFacts[];
  readonly inject: InjectInputs;
  readonly freeBytes: number;
  readonly sync: boolean;
  readonly limits: LayerLimits;
}

export type RunResult = Required<Omit<RootfsBuildResult, "timings">>;

export type RunProgress = Pick<
  RootfsBuildProgress,
  "completedLayers" | "entries" | "writtenBytes" | "phase"
>;

export interface RunHooks {
  /** Opens the tar archive of a layer. Reading it to its end checks its digests. */
  openContent(index: number, facts: LayerFacts): AsyncIterable<Piece>;
  /** Called for every piece, so it must be cheap. */
  onProgress(progress: RunProgress): void;
  readonly signal?: AbortSignal;
}

/** Part of every filesystem's UUID. Increase it when the same image results in different bytes. */
const FORMAT_VERSION = 1;

/**
 * Builds the file, and removes it after a failure.
 * @throws AppError image_refused, image_too_large, image_digest_mismatch, ca_invalid, and errors of
 * the layers' sources
 */
export async function runBuild(request: RunRequest, hooks: RunHooks): Promise<RunResult> {
  // Checked first, so that an invalid certificate does not waste a build.
  if (request.inject.caPem !== undefined) parseCa(request.inject.caPem);
  const tree = await Ext4Writer.create(request.outputPath, {
    uuid: filesystemUuid(request),
    freeBytes: request.freeBytes,
    sync: request.sync,
  });
  try {
    const overlay = new Overlay(tree, request.limits);
    let completedLayers = 0;
    const report = (phase: RunProgress["phase"]): void => {
      const { entries, bytes } = overlay.counts;
      hooks.onProgress({ completedLayers, entries, writtenBytes: bytes, phase });
    };
    const { limits } = request;
    const onPiece = () => {
      report("UNPACKING");
    };
    const run: LayerRun = {
      tree,
      overlay,
      limits,
      expandedBytes: 0,
      blobBytes: 0,
      signal: hooks.signal,
      onPiece,
    };
    for (const [index, layer] of request.layers.entries()) {
      await applyLayer(run, index, hooks.openContent(index, layer));
      completedLayers++;
      report("UNPACKING");
    }
    hooks.signal?.throwIfAborted();
    report("BUILDING_EXT4");
    const injected = await injectFiles(tree, request.inject, limits);
    const packages = await readPackages(tree, limits, overlay.notes);
    const made = await tree.finish();
    hooks.signal?.throwIfAborted();
    return {
      ...made,
      entries: overlay.counts.entries,
      inject: injected,
      notes: overlay.dropped.lines(),
      packages,
    };
  } catch (error) {
    await tree.abort();
    throw error;
  }
}

/**
 * Derives the filesystem's UUID from the build's inputs, so that equal inputs give equal bytes (RFC
 * 9562 version 8).
 */
export function filesystemUuid(request: Pick<RunRequest, "imageDigest" | "inject">): Buffer {
  const hash = createHash("sha256");
  hash.update(`templatecenter rootfs ${FORMAT_VERSION}\0${request.imageDigest}\0`);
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
