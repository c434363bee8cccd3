/** Limits for a single image, each with its reason. Tests and operators may lower them. */
export interface LayerLimits {
  /** Uncompressed bytes of all layers. */
  readonly expandedBytes: number;
  /** Number of archive entries in all layers, without headers for long names and PAX records. */
  readonly entries: number;
  /**
   * Ratio of the filesystem's bytes on the disk to the compressed bytes, checked after
   * `ratioFloorBytes`. Zeros take no space.
   */
  readonly ratio: number;
  readonly ratioFloorBytes: number;
  /** Memory for the files of aufs that hard links of a layer may name. */
  readonly aufsBytes: number;
  /** Size of one PAX extended header or sparse map. */
  readonly paxHeaderBytes: number;
  /** Length of a path, and of a symlink's target (Linux PATH_MAX without the NUL). */
  readonly pathBytes: number;
  /** Length of a path's component (NAME_MAX, also the limit of ext4). */
  readonly nameBytes: number;
  /** Size of one file (ext4 with 4 KiB blocks: 2^32 - 1 blocks). */
  readonly fileBytes: number;
  /** Number of links to follow in one path. Linux allows 40. */
  readonly linkHops: number;
}

export const LAYER_LIMITS: LayerLimits = {
  // Ten times the largest images in common use (CUDA and ML stacks, 5-7 GB expanded).
  expandedBytes: 64 * 1024 ** 3,
  // A full desktop distribution has about 500,000 entries. The tree is held in memory.
  entries: 2_000_000,
  // gzip can't exceed 1032:1. zstd can exceed 100,000:1, such as for an erased flash image, which
  // may take this much of the disk.
  ratio: 1_100,
  ratioFloorBytes: 1024 ** 3,
  // Programs with many names, such as git's, have some megabytes.
  aufsBytes: 256 * 1024 ** 2,
  // ext4 allows at most 64 KiB per attribute. A dozen of them and long names fit.
  paxHeaderBytes: 1024 ** 2,
  pathBytes: 4_095,
  nameBytes: 255,
  fileBytes: (2 ** 32 - 1) * 4096,
  linkHops: 80,
};
