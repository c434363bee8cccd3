/** Ports that read OCI images and build root filesystems from them. */
import type { ProjectReach } from "../access/project-reach.ts";
import type { PullRules } from "./image-inspection.ts";
import type { PackTicket } from "../base/chunk-layout.ts";
import type { ChunkManifest } from "../base/chunk-manifest.ts";
import type { ImageExtras } from "./image-inspection.ts";
import type { PackageList } from "./packages.ts";
import type { RegistryWait } from "./registry-wait.ts";
import type { GuestStart } from "../guest/driver/runtime-driver.ts";

/** Registry credentials are used and then dropped: never stored, never logged. */
export interface RegistryCredentials {
  readonly username: string;
  readonly password: string;
}

export interface Platform {
  readonly os: "linux";
  /** OCI architecture: amd64, arm64, … */
  readonly architecture: string;
  readonly variant?: string;
}

export interface LayerDescriptor {
  /** `sha256:<hex>` of the blob as stored (compressed); blank if the source does not name it. */
  readonly digest: string;
  readonly sizeBytes: number;
  readonly mediaType: string;
  readonly compression: "gzip" | "zstd" | "xz" | "bzip2" | "none";
  /** `sha256:<hex>` of the uncompressed tar, from the image config. */
  readonly diffId: string;
}

/** The parts of the OCI image config that are kept. */
export interface ImageConfig extends ImageExtras {
  readonly architecture: string;
  readonly os: string;
  readonly entrypoint: readonly string[];
  readonly cmd: readonly string[];
  readonly env: readonly string[];
  readonly working_dir: string;
  readonly user: string;
  readonly exposed_ports: readonly string[];
  readonly labels: Readonly<Record<string, string>>;
  /** Only in images that a build has made. */
  readonly start?: GuestStart;
}

/** An image whose manifest and config have been fetched and verified; its layers can be opened. */
export interface ResolvedImage {
  /** The bare digest of the platform's manifest, `sha256:<hex>`, for every kind of source. */
  readonly digest: string;
  /** Digest of the index that the reference names, if it names one. */
  readonly indexDigest?: string;
  /** The reference for display: normalised, without credentials. */
  readonly reference: string;
  readonly config: ImageConfig;
  /** Lowest first. */
  readonly layers: readonly LayerDescriptor[];
  /**
   * Streams the blob of layer `index` as stored. Checks its length (`image_digest_mismatch`), but
   * leaves the digest to the reader, because a build computes it in its own thread. Layers can be
   * opened in parallel.
   */
  openLayer(
    index: number,
    options?: { signal?: AbortSignal; onBytes?: (bytes: number) => void },
  ): AsyncIterable<Uint8Array>;
  /**
   * Reports that a layer's bytes were unusable. If a mirror has sent them, all downloads end, and
   * layers that are opened afterwards come from the next server. Absent for local images.
   * @returns that mirror's host, or undefined if reading again would not help
   */
  readonly rejectLayer?: (index: number, error: unknown) => Promise<string | undefined>;
  /** Releases scratch files and connections; may be called twice. */
  close(): Promise<void>;
}

/** A manifest or an index. */
export interface ManifestDocument {
  readonly bytes: Uint8Array;
  readonly mediaType: string;
}

export interface ImageSource {
  /** Checks that a registry accepts a login. @throws AppError invalid_request, and as `resolve` */
  readonly checkLogin?: (
    registry: string,
    options: {
      credentials: RegistryCredentials;
      signal: AbortSignal;
      reach?: ProjectReach | undefined;
      rules?: PullRules | undefined;
    },
  ) => Promise<void>;
  /** Returns a manifest that was read lately, for another node's `fetchManifest`. */
  readonly findManifest?: (key: string) => ManifestDocument | undefined;
  /**
   * Checks that a registry has the manifest of a reference with a digest, and these layers, and gives
   * this node access. Registries do not count these requests as a pull.
   * @returns whether the node's policy demands a signature, which only `resolve` checks
   * @throws AppError as `resolve`
   */
  readonly checkPresence?: (
    reference: string,
    options: {
      layers?: readonly string[] | undefined;
      signal?: AbortSignal;
      reach?: ProjectReach | undefined;
    },
  ) => Promise<{ readonly needsSignature: boolean }>;
  /**
   * @param reference `host/name:tag`, `…@sha256:…`, `oci:DIR[:tag]`, `oci-archive:FILE`,
   * `docker-archive:FILE`, `builtin:busybox`.
   * @throws AppError invalid_image_reference, image_not_found, image_platform_missing,
   *   registry_unauthorized, registry_unavailable, image_digest_mismatch, image_refused,
   *   image_not_allowed, image_digest_required, image_unsigned, image_signature_invalid,
   *   address_not_allowed
   */
  resolve(
    reference: string,
    options: {
      platform: Platform;
      credentials?: RegistryCredentials;
      /** The job's own folder for files that must be on disk. `close` empties it. */
      scratchDir: string;
      signal?: AbortSignal;
      /** What the reference's tag has named earlier. That digest is read instead of the tag. */
      digest?: string | undefined;
      /** Gets a manifest from the node that has read it before, which spares a download. */
      fetchManifest?: (key: string) => Promise<ManifestDocument | undefined>;
      /** Digest of an index that lists the image. Its signature counts for the image too. */
      listedBy?: string;
      /** Limits paths, addresses and saved logins. Absent for the operator's images. */
      reach?: ProjectReach | undefined;
      /** Further limits of the requests to registries. */
      rules?: PullRules | undefined;
      /** Longest wait of a request for a registry that responds with 429. Default: two minutes. */
      maxWaitMs?: number | undefined;
      /** Gets each change of that wait until the image is closed, and undefined at its end. */
      onWait?: (wait: RegistryWait | undefined) => void;
    },
  ): Promise<ResolvedImage>;
}

/** Files to inject into the image's root filesystem. */
export interface InjectInputs {
  /** PEM of the CubeEgress root CA; absent when it is not requested. */
  readonly caPem?: Uint8Array;
  /** The in-guest agent for /usr/local/bin/envd; absent when it is not requested. */
  readonly envd?: Uint8Array;
}

export interface InjectResult {
  readonly ca_baked: boolean;
  readonly ca_seeded: boolean;
  readonly ca_targets_written: number;
  readonly envd_installed: boolean;
}

/**
 * The layout of a filesystem. In format 2, images on one base also share its inodes and directories.
 * The bytes of a released format never change, because stored images are converted again.
 */
export type RootfsFormat = 1 | 2;

export interface RootfsBuildOptions {
  /** 1 by default. */
  readonly format?: RootfsFormat;
  /** Gets a line when the build begins again. */
  readonly onLog?: (line: string) => void;
  /** Bytes that a guest can write. 256 MiB by default. */
  readonly freeBytes?: number;
  readonly inject?: InjectInputs;
  readonly signal?: AbortSignal;
  readonly onProgress?: (progress: RootfsBuildProgress) => void;
}

export interface RootfsBuildProgress {
  /** Compressed bytes read so far and in total; finished layers and their total. */
  readonly downloadedBytes: number;
  readonly totalBytes: number;
  readonly completedLayers: number;
  readonly totalLayers: number;
  /** Entries and bytes written to the filesystem so far. */
  readonly entries: number;
  readonly writtenBytes: number;
  /** The job's phase that the work has reached. */
  readonly phase: "PULLING" | "UNPACKING" | "BUILDING_EXT4";
}

export interface RootfsBuildResult {
  /** `sha256:<hex>` of the encoded chunk manifest. */
  readonly digest: string;
  readonly manifest: ChunkManifest;
  readonly sizeBytes: number;
  /** Bytes of regular files in the image. */
  readonly dataBytes: number;
  readonly entries: number;
  readonly inject: InjectResult;
  /** A line for each kind of thing that the image has and the filesystem does not. */
  readonly notes: readonly string[];
  readonly packages?: PackageList;
  readonly timings: Readonly<Record<string, number>>;
}

/**
 * What a layer has added to a conversion. It names chunks in packs: first those of a log of the
 * layer's changes, then those of its files. The files may include some that a later layer deletes,
 * so no guest may read a state.
 */
export type LayerState = ChunkManifest;

export interface PackedOutput {
  /** Must allow reuse. */
  readonly ticket: PackTicket;
  /** As `listKeys` returns them. */
  readonly keys: readonly string[];
  /** The states of the lowest layers, which are then not opened. The store has their chunks. */
  readonly states: readonly LayerState[];
}

export interface PackedBuildHooks {
  /** Receives entries for `PackSession.add`. */
  readonly onEntries: (entries: Uint8Array) => void;
  /**
   * Called for each layer that has a key and was read, after the entries of its chunks. Also called
   * for a known state to which format 2 has added its metadata.
   */
  readonly onState: (layer: number, state: LayerState) => void;
}

export interface PackedBuildResult extends RootfsBuildResult {
  /** The bytes of files that the layer of each key adds, and then the bytes of everything else. */
  readonly partBytes: readonly number[];
}

export interface PackedRootfsBuilder {
  /**
   * Returns a key for each layer, up to the first whose content cannot be verified. A key stands
   * for the project, the layer and all layers below it.
   */
  readonly listKeys: (
    image: Pick<ResolvedImage, "layers">,
    project: string | undefined,
  ) => string[];
  /**
   * Like `RootfsBuilder.build`, with the same result, but writes the chunks into packs.
   * @throws AppError also artifact_corrupt if a state or a chunk cannot be read, with the `layer`
   * of a damaged state
   */
  build(
    image: ResolvedImage,
    output: PackedOutput,
    options: RootfsBuildOptions & PackedBuildHooks,
  ): Promise<PackedBuildResult>;
}

export interface RootfsBuilder {
  /** Absent where there is no chunk store. */
  readonly packed?: PackedRootfsBuilder;
  /**
   * Streams the layers into a new ext4 file at `outputPath`, and flushes it if `sync` is set.
   * Removes the file on failure.
   * @throws AppError image_refused, image_digest_mismatch, image_too_large, disk_space_low,
   * ca_invalid
   */
  build(
    image: ResolvedImage,
    outputPath: string,
    options: RootfsBuildOptions & { sync: boolean },
  ): Promise<RootfsBuildResult>;
}
