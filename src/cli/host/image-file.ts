/** Builds and checks root filesystems as files, without a daemon. */
import { mkdtemp, readFile, realpath, rename, rm, writeFile } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import type { Command } from "commander";
import {
  AppError,
  chunkCount,
  decodeChunkManifest,
  encodeChunkManifest,
  isHole,
  parseSizeBytes,
} from "../../domain/core.ts";
import type {
  ChunkManifest,
  ResolvedImage,
  RootfsBuildProgress,
  RootfsBuildResult,
} from "../../domain/index.ts";
import { assertDiskSpace } from "../../images/disk-space.ts";
import { verifyImage } from "../../images/ext4/verify.ts";
import { FREE_BYTES } from "../../images/free-space.ts";
import { createRootfsBuilder } from "../../images/rootfs-builder.ts";
import { hostPlatform } from "../../images/source/platform.ts";
import { createImageSource } from "../../images/source/source.ts";
import { readInjectionPlan } from "../../daemon/start/injected-files.ts";
import type { ProcessPorts } from "../../daemon/start/serve.ts";
import { SILENT_LOG } from "../kit/silent-log.ts";
import { givenLogin, registryOptions, type LoginFlags } from "./image-source.ts";
import { createWaitPrinter } from "../../client/api/registry-wait.ts";
import type { CliIo } from "../../client/api/io.ts";
import { checkOutput, flushName, flushOutput, writeFailure } from "../kit/output-file.ts";
import { json } from "../kit/table.ts";
import { type Output, CLEAR_LINE } from "../../client/api/plain-text.ts";

export interface BuildOptions extends LoginFlags {
  readonly output: string;
  readonly force?: boolean;
  readonly manifest?: string;
  readonly platform?: string;
  readonly freeSpace?: string;
  readonly withCubeCa?: string;
  readonly sync: boolean;
  readonly json?: boolean;
}

export interface VerifyOptions {
  readonly manifest?: string;
  readonly json?: boolean;
}

interface BuildDeps extends ProcessPorts {
  readonly io: CliIo;
  readonly command: Command;
}

/** Builds the ext4 file of an image. @throws AppError when the image cannot be read or used */
export async function buildImage(
  reference: string,
  options: BuildOptions,
  { io, command, clock, random }: BuildDeps,
): Promise<void> {
  const extra = options.freeSpace === undefined ? 0 : parseSizeBytes(options.freeSpace);
  if (extra === undefined) {
    throw new AppError(
      "invalid_request",
      `--free-space ${options.freeSpace ?? ""} is not a size such as 512m or 2g`,
    );
  }
  await checkOutputs(options);
  const began = clock.monotonic();
  const source = createImageSource({
    clock,
    random,
    log: SILENT_LOG,
    options: await registryOptions(command, io),
  });
  const login = await givenLogin(options, io);
  const injection = await readInjectionPlan(
    { with_cube_ca: options.withCubeCa !== undefined },
    { caFile: options.withCubeCa ?? "", envdPath: "" },
  );
  const output = resolve(options.output);
  // If the output is a symbolic link, replace its target and keep the link.
  const target = options.force === true ? await realpath(output).catch(() => output) : output;
  // Layers are large: `/tmp` may be in memory, while the output's disk must have free space anyway.
  const scratchDir = await mkdtemp(join(dirname(target), ".templatecenter-image-"));
  const signal = io.interrupted;
  const printWait = createWaitPrinter(io);
  try {
    const image = await source.resolve(reference, {
      platform: hostPlatform(options.platform ?? process.arch),
      scratchDir,
      signal,
      maxWaitMs: Infinity,
      onWait: (wait) => wait && printWait(wait),
      ...login,
    });
    const resolved = clock.monotonic();
    await assertDiskSpace(dirname(target), image);
    const buildPath = options.force === true ? join(scratchDir, "new.ext4") : target;
    const result = await createRootfsBuilder({ clock }).build(image, buildPath, {
      sync: options.sync,
      freeBytes: FREE_BYTES + extra,
      inject: injection.inputs,
      signal,
      onProgress: progressOn(io),
    });
    await image.close();
    if (buildPath !== target) await rename(buildPath, target);
    if (options.sync) await flushName(target);
    if (io.isTty) io.err(CLEAR_LINE);
    if (options.manifest !== undefined) {
      await writeManifest(options.manifest, encodeChunkManifest(result.manifest));
      if (options.sync) await flushOutput(options.manifest);
    }
    for (const note of result.notes) io.err(`${note}\n`);
    const ended = clock.monotonic();
    const summary = {
      ...summarizeBuild(image, output, result),
      timings_ms: {
        resolve: Math.round(resolved - began),
        build: Math.round(ended - resolved),
        total: Math.round(ended - began),
        ...result.timings,
      },
    };
    io.out(options.json === true ? json(summary) : builtText(summary));
  } finally {
    await rm(scratchDir, { recursive: true, force: true });
  }
}

const builtText = (summary: { timings_ms: Readonly<Record<string, number>> }): Output =>
  asText({ ...summary, timings_ms: withoutUnit(summary.timings_ms) });

const storedChunks = (manifest: ChunkManifest): number =>
  Array.from({ length: chunkCount(manifest) }, (_, i) => i).filter((i) => !isHole(manifest, i))
    .length;

/** Strips `_ms` from the builder's timings: the key `timings_ms` already names the unit. */
const withoutUnit = (timings: Readonly<Record<string, number>>): Record<string, number> =>
  Object.fromEntries(
    Object.entries(timings)
      .filter(([name]) => name !== "total_ms")
      .map(([name, ms]) => [name.replace(/_ms$/, ""), Math.round(ms)]),
  );

async function checkOutputs({ output, manifest, force = false }: BuildOptions): Promise<void> {
  const advice = "name another file, or replace it with --force";
  await checkOutput(output, force ? "replace" : "create", advice);
  if (manifest !== undefined) await checkOutput(manifest, "write");
}

async function writeManifest(path: string, bytes: Uint8Array): Promise<void> {
  await writeFile(path, bytes).catch((error: unknown) => {
    throw writeFailure(path, error);
  });
}

const progressOn =
  (io: CliIo) =>
  (at: RootfsBuildProgress): void => {
    if (!io.isTty) return;
    const share = at.totalBytes === 0 ? 1 : at.downloadedBytes / at.totalBytes;
    const layers = `layer ${at.completedLayers} of ${at.totalLayers}`;
    io.err([
      CLEAR_LINE,
      `${at.phase} ${Math.round(share * 100)} % · ${layers} · ${at.entries} entries`,
    ]);
  };

function summarizeBuild(image: ResolvedImage, output: string, result: RootfsBuildResult) {
  return {
    image: image.reference,
    image_digest: image.digest,
    output,
    digest: result.digest,
    size_bytes: result.sizeBytes,
    data_bytes: result.dataBytes,
    stored_chunks: storedChunks(result.manifest),
    chunk_size_bytes: result.manifest.chunkSizeBytes,
    entries: result.entries,
    bake: result.inject,
  };
}

const asText = (values: Record<string, unknown>): Output =>
  Object.entries(values).map(([key, value]) => {
    const text = typeof value === "string" ? value : JSON.stringify(value);
    return `${key}: ${text}\n`;
  });

/** Prints the digest of an ext4 file. @throws AppError when it does not match the manifest */
export async function verifyFile(file: string, options: VerifyOptions, io: CliIo): Promise<void> {
  const path = resolve(file);
  const manifestPath = options.manifest;
  const expected =
    manifestPath === undefined ? undefined : decodeChunkManifest(await readManifest(manifestPath));
  const { digest, manifest } = await verifyImage(path, expected, { signal: io.interrupted });
  const summary = {
    file: path,
    folder: dirname(path),
    digest,
    size_bytes: manifest.sizeBytes,
    matches_manifest: expected === undefined ? "not checked" : "yes",
  };
  io.out(options.json === true ? json(summary) : asText(summary));
}

async function readManifest(path: string): Promise<Uint8Array> {
  return readFile(path).catch((cause: unknown) => {
    throw new AppError("artifact_source_missing", `the manifest ${path} cannot be read`, { cause });
  });
}
