/** Limits of image sources with their reasons. */
export const SOURCE_LIMITS = {
  /**
   * Size of manifests, indexes and configs, which are held in memory. Registries have the same
   * limit.
   */
  documentBytes: 4 * 1024 * 1024,
  /** Size of a token server's response. */
  tokenBytes: 256 * 1024,
  /** Size of a credentials file. */
  authFileBytes: 1024 * 1024,
  /** Time in which a credential helper must respond. Some call a cloud's login service. */
  helperTimeoutMs: 30_000,
  /** Depth of nested indexes. One level is usual, and two exist. */
  indexDepth: 4,
  /** Docker creates at most 127 layers. Other tools create slightly more. */
  layers: 512,
  /** Number of layers to download in advance, and its upper limit. */
  prefetchDefault: 6,
  prefetchMax: 32,
  /** Decompressed size of an archive, so that a decompression bomb can't fill the disk. */
  archiveInflatedBytes: 64 * 1024 ** 3,
  /** Size of reads from local blobs. */
  readBytes: 1024 * 1024,
  /** Number of links to follow inside an archive. */
  archiveLinks: 8,
  redirects: 5,
  connectTimeoutMs: 10_000,
  /** Time from a request to the headers of the response. */
  headersTimeoutMs: 30_000,
  /** Attempts that may exceed that time, which doubles with each of them. */
  lateHeads: { document: 3, layer: 6, mirroredLayer: 4 },
  /** Time between two pieces of a body. */
  idleTimeoutMs: 30_000,
  /** Number of attempts for a request, or for a blob without noticeable progress. */
  attempts: 6,
  /** A mirror gets no retry, because another server is left. */
  mirrorAttempts: 1,
  /** After this much progress, an interrupted blob gets all its attempts again. */
  progressBytes: 1024 * 1024,
  backoffBaseMs: 250,
  backoffCapMs: 15_000,
  /** Longest accepted `Retry-After` of a server. */
  retryAfterCapMs: 60_000,
  /** Pauses after a 429 without `Retry-After`. */
  ratePause: { firstMs: 1_000, maxMs: 5 * 60_000 },
  /** Longest pause after a 429. Docker Hub names six hours, but frees its pulls one by one. */
  rateRetryAfterCapMs: 10 * 60_000,
  /** Longest wait for such a limit, for a caller who can't be told of the wait. */
  rateWaitMs: 2 * 60_000,
  /** Requests for one resource: without a login, with one, and twice with a new token. */
  authRounds: 4,
  /** Lifetime of a token if the server does not state one (docker token specification). */
  tokenLifetimeMs: 60_000,
  /** Tokens are renewed this long before they expire. */
  tokenMarginMs: 5_000,
} as const;
