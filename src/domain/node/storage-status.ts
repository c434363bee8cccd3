/**
 * How full a node's disk is, and which writes it still accepts. Pure: the caller measures. Code
 * that is about to write calls `assertWritable` or `assertGrowable`.
 */
import { z } from "zod";
import { AppError } from "../base/errors.ts";
import { DATA_FOLDER_PARTS } from "./data-folder-parts.ts";
import { storageState } from "./storage-state.ts";

/**
 * `warn` only warns. `reject` refuses snapshots, rollbacks, commits and imports. `delete_only`
 * refuses all new data, including builds and downloads. `unknown` means that the disk could not be
 * examined, and counts as `reject`. Deletions are always allowed.
 */
export const STORAGE_MODES = ["healthy", "warn", "reject", "delete_only", "unknown"] as const;
export type StorageMode = (typeof STORAGE_MODES)[number];

/** Used percentage of the disk at which each mode begins, ascending. */
export interface StorageThresholds {
  readonly warn: number;
  readonly reject: number;
  readonly deleteOnly: number;
}

export const STORAGE_THRESHOLDS: StorageThresholds = { warn: 70, reject: 85, deleteOnly: 95 };

const consumerSchema = z.object({
  count: z.number().int().nonnegative(),
  bytes: z.number().nonnegative(),
});

const largestSchema = z.object({
  objects: z.array(
    z.object({
      kind: z
        .string()
        .describe("sandbox, snapshot, volume, checkpoint, build, build_cache or uploads"),
      id: z.string().optional().describe("absent for build_cache and uploads, which are sums"),
      project: z.string().optional(),
      bytes: z.number().nonnegative(),
    }),
  ),
  projects: z.array(z.object({ project: z.string(), bytes: z.number().nonnegative() })),
});

const chunkStoreSchema = z.object({
  bytes: z.number().nonnegative().describe("space that the cached chunks take"),
  limit_bytes: z.number().nonnegative(),
  images: z.number().int().nonnegative().describe("images that the node can start on demand"),
  waiting_guests: z
    .number()
    .int()
    .nonnegative()
    .describe("number of guests that wait for chunks which do not arrive"),
  problem: z.string().optional().describe("why guests wait, if that is known"),
});
export type ChunkStoreStatus = z.infer<typeof chunkStoreSchema>;

const imagePacksSchema = z.object({
  bytes: z
    .number()
    .nonnegative()
    .describe("disk space of the packs, the files that hold the images' chunks"),
  unused_bytes: z.number().nonnegative().describe("the part of bytes that no image needs"),
  unshared_bytes: z.number().nonnegative().describe("what the images would take as whole files"),
  images: z.number().int().nonnegative(),
  dropped_images: z
    .number()
    .int()
    .nonnegative()
    .optional()
    .describe(
      "pulled images that were removed to free disk space, and that this node does not store now",
    ),
  largest: z.array(
    z.object({
      artifact_id: z.string(),
      template_id: z.string().optional(),
      project: z.string().optional(),
      image: z.string(),
      bytes: z.number().nonnegative().describe("size of the image's files"),
      own_bytes: z.number().nonnegative().describe("space that removing the image would free"),
    }),
  ),
  problem: z.string().optional().describe("why unused chunks cannot be removed"),
});
export type ImagePacks = z.infer<typeof imagePacksSchema>;

/** The disk's state in the node's fact. */
export const storageSchema = z.object({
  /** Used share of the bytes, 0 to 100. */
  usage_pct: z.number().min(0).max(100),
  /** Used share of the inodes; absent when the file system has no such limit. */
  inode_usage_pct: z.number().min(0).max(100).optional(),
  /** Used and free bytes together, without the file system's reserve. */
  total_bytes: z.number().nonnegative(),
  free_bytes: z.number().nonnegative(),
  mode: z.enum(STORAGE_MODES),
  /** Why the disk could not be examined or written; blank otherwise. */
  last_error: z.string(),
  /** The system's error code while no file can be written, such as `ENOSPC` or `EROFS`. */
  write_error: z.string().optional(),
  last_updated_at: z.number().int().nonnegative(),
  /** Number of root filesystems and volumes, and of VM snapshots of templates and sandboxes. */
  volume_count: z.number().int().nonnegative().optional(),
  snapshot_count: z.number().int().nonnegative().optional(),
  /** Space that the results of build steps take. They go first when space is short. */
  build_cache_bytes: z.number().nonnegative().optional(),
  chunk_store: chunkStoreSchema.optional().describe("absent while the chunk store is empty"),
  image_packs: imagePacksSchema
    .optional()
    .describe(
      "the images that the node stores in packs of chunks, as of the last garbage collection; " +
        "absent if there are none",
    ),
  held_by: z
    .object({
      paused_sandboxes: consumerSchema,
      stopped_sandboxes: consumerSchema,
      volumes: consumerSchema,
    })
    .optional()
    .describe(
      "disk space that is freed only when users delete these objects; absent if the node does " +
        "not report it",
    ),
  largest: largestSchema
    .optional()
    .describe(
      "the objects that take the most space, besides templates; absent if the node does not " +
        "report them",
    ),
});
export type NodeStorage = z.infer<typeof storageSchema>;

/** No part of the node's fact, because a node measures its folder only on request. */
export const dataFolderSchema = z.object({
  bytes: z.number().nonnegative().describe("allocated space, as `du` counts it"),
  parts: z
    .record(z.string(), z.number().nonnegative())
    .describe(
      "bytes by part, which add up to `bytes`. A file with hard links in several parts counts for " +
        `the first: ${Object.keys(DATA_FOLDER_PARTS).join(", ")}`,
    ),
  measured_at: z.number().int().nonnegative().describe("Unix time in seconds"),
  problem: z.string().optional().describe("why some files could not be measured"),
});
export type DataFolderUse = z.infer<typeof dataFolderSchema>;

export const storageStatusSchema = storageSchema.extend({
  node_id: z.string(),
  node_ip: z.string(),
  /** False while the node seems to be down or its disk cannot be written. */
  healthy: z.boolean(),
  /** True when the node accepts snapshots, rollbacks, commits and imports. */
  writable: z.boolean(),
  data_folder: dataFolderSchema
    .optional()
    .describe("what takes the space of the data folder; absent if the node has not reported it"),
});

/** All nodes by id. `error` is the first failure to get a node's state. */
export const storageListSchema = z.object({
  items: z.array(storageStatusSchema),
  error: z.string().optional(),
});
export type StorageList = z.infer<typeof storageListSchema>;

/** @returns the used percentage as a whole number, at most 100; 0 when the total is 0 */
export const usagePercent = (usedBytes: number, totalBytes: number): number =>
  totalBytes <= 0 ? 0 : Math.min(100, Math.round((usedBytes * 100) / totalBytes));

/** Gives the mode for a used percentage. */
export function storageMode(usagePct: number, thresholds = STORAGE_THRESHOLDS): StorageMode {
  if (usagePct >= thresholds.deleteOnly) return "delete_only";
  if (usagePct >= thresholds.reject) return "reject";
  return usagePct >= thresholds.warn ? "warn" : "healthy";
}

const METRICS = ["total_bytes", "used_bytes", "volume_count", "snapshot_count"] as const;

/**
 * Computes the state from measurements.
 * @param metrics total_bytes, used_bytes, volume_count, snapshot_count; inode_usage_pct if known
 * @throws AppError invalid_request naming the missing measurement
 */
export function storageFrom(
  metrics: Readonly<Record<string, number | undefined>>,
  nowSeconds: number,
  thresholds = STORAGE_THRESHOLDS,
): NodeStorage {
  const missing = METRICS.find((name) => !Number.isFinite(metrics[name]));
  if (missing !== undefined) {
    throw new AppError("invalid_request", `storage metrics lack ${missing}`, {
      meta: { errors: [{ pointer: `/${missing}`, detail: "is missing" }] },
    });
  }
  const { total_bytes = 0, used_bytes = 0, volume_count = 0, snapshot_count = 0 } = metrics;
  const usage_pct = usagePercent(used_bytes, total_bytes);
  const { inode_usage_pct } = metrics;
  return {
    usage_pct,
    total_bytes,
    free_bytes: Math.max(0, total_bytes - used_bytes),
    mode: storageMode(Math.max(usage_pct, inode_usage_pct ?? 0), thresholds),
    last_error: "",
    last_updated_at: nowSeconds,
    volume_count,
    snapshot_count,
    ...(inode_usage_pct === undefined ? {} : { inode_usage_pct }),
  };
}

/** State of a disk that failed a test write, which counts more than the free space it reports. */
export const refusingStorage = (
  measured: NodeStorage,
  write_error: string,
  last_error: string,
): NodeStorage => ({ ...measured, mode: "delete_only", write_error, last_error });

/** True when deleting data would help: the disk is full, rather than read-only or broken. */
export const isDiskFull = ({ mode, write_error = "ENOSPC" }: NodeStorage): boolean =>
  (mode === "reject" || mode === "delete_only") && ["ENOSPC", "EDQUOT"].includes(write_error);

/** State of a disk that could not be examined. Earlier measurements stay visible. */
export const unknownStorage = (
  error: string,
  nowSeconds: number,
  last?: NodeStorage,
): NodeStorage => ({
  usage_pct: 0,
  total_bytes: 0,
  free_bytes: 0,
  ...withoutWriteError(last),
  mode: "unknown",
  last_error: error,
  last_updated_at: nowSeconds,
});

function withoutWriteError(last: NodeStorage | undefined): Partial<NodeStorage> {
  const { write_error: _writeError, ...rest } = last ?? {};
  return rest;
}

/** `doctor` and CubeSandbox's route refresh an older state. */
export const STORAGE_TTL_SECONDS = 600;

/**
 * An unknown state is always refreshed, so that a single failure does not block the node for long.
 */
export const needsRefresh = (storage: NodeStorage | undefined, nowSeconds: number): boolean =>
  storage === undefined ||
  storage.mode === "unknown" ||
  nowSeconds - storage.last_updated_at > STORAGE_TTL_SECONDS;

export const isWritable = (mode: StorageMode): boolean => mode === "healthy" || mode === "warn";

/**
 * Call before a snapshot, rollback, commit or import on that node.
 * @throws AppError storage_not_writable, with node, mode and error
 */
export function assertWritable(nodeId: string, storage: NodeStorage | undefined): void {
  if (storage !== undefined && isWritable(storage.mode)) return;
  throw notWritable(nodeId, storage);
}

/**
 * Call before a build or a download on that node. Refuses only in mode `delete_only`.
 * @throws AppError storage_not_writable
 */
export function assertGrowable(nodeId: string, storage: NodeStorage | undefined): void {
  if (storage?.mode === "delete_only") throw notWritable(nodeId, storage);
}

function notWritable(nodeId: string, storage: NodeStorage | undefined): AppError {
  const { mode = "unknown", last_error = "" } = storage ?? {};
  const state = storage === undefined ? "not measured" : storageState(storage);
  return new AppError(
    "storage_not_writable",
    `node ${nodeId} accepts no new data: its storage is ${mode} (${state})`,
    { meta: { node_id: nodeId, storage_mode: mode, last_error } },
  );
}
