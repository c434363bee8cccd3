/**
 * Every limit with its unit in the name and its reason. A limit with `each` and `total` is divided
 * between projects (fair-shares.ts).
 */
export const LIMITS = {
  /** A job that has worked for this long ends as FAILED with `job_deadline_exceeded`. */
  jobDeadlineMs: 60 * 60_000,
  /** Builds of a small host, on which more would slow each other down. See host-limits.ts. */
  concurrentBuilds: 2,
  /** Guests that boot in parallel on a small host: without KVM each takes a whole core. */
  concurrentBoots: 2,
  /** Processes kept ready to resume a snapshot, per READY template. */
  sandboxPoolSize: "auto",
  /** Deadline of an operation on a snapshot. */
  snapshotOperationMs: 15 * 60_000,
  /** Job log lines kept per job; older ones are dropped. */
  jobLogLines: 2_000,
  /** Longest log line; the rest is cut off. */
  jobLogLineBytes: 2_048,
  /** Ended jobs to keep; older ones are removed with their logs. */
  endedJobsKept: { each: 1_000, total: 4_000 },
  /** Least time between two progress facts of a job. */
  progressIntervalMs: 250,
  /** Least time between two broadcasts of a progress fact. */
  progressSpreadMs: 250,
  /** Longest time for which a busy node collects the facts of unnamed sandboxes. */
  factBatchMs: 1_000,
  /** Longest wait for the outcome of another request that holds an id or name. */
  nameWaitMs: 30_000,
  /** How long the response to a change is kept for its Idempotency-Key. */
  idempotencyTtlMs: 24 * 60 * 60_000,
  /**
   * Size of the stored large responses. The keys of those that are dropped stay known.
   */
  idempotencyBytes: { each: 8 * 1024 ** 2, total: 32 * 1024 ** 2 },
  /** Labels of one template or sandbox, and the characters of their keys and values. */
  labels: 1_000,
  labelCharacters: 1024 * 1024,
  /** A label of an image or a sandbox. Dev containers keep their whole configuration in one. */
  labelNameCharacters: 256,
  labelValueCharacters: 64 * 1024,
  /** Bytes of one sandbox's labels. Every list and event of the sandbox carries them. */
  sandboxLabelBytes: 64 * 1024,
  /** Linux's limits: of one argument or `NAME=VALUE`, and of all that a command gets. */
  argumentBytes: 128 * 1024 - 1,
  commandBytes: 2 * 1024 * 1024,
  /** Bytes of a sandbox's environment. It is stored, and leaves half of the limit to commands. */
  environmentBytes: 1024 * 1024,
  /** How long usage is kept: a year and the month in which it is billed. */
  usageKeptMs: 400 * 24 * 60 * 60_000,
  /** Rows that one node adds to a usage report: they must fit into a frame between nodes. */
  usageRows: 15_000,
  /** Largest request body. */
  requestBodyBytes: 1024 * 1024,
  /** Largest body that starts a command: JSON takes up to six bytes for one. */
  commandBodyBytes: 16 * 1024 * 1024,
  /** Headers of a request or response, also through the gateway. Sign-ins set large cookies. */
  headerBytes: 64 * 1024,
  /** Longest time that a sign-in on the page lasts. */
  pageSessionMs: 12 * 60 * 60_000,
  /**
   * Sign-ins kept for each token, and addresses whose wrong tokens are counted; the oldest are
   * dropped first.
   */
  pageSessions: 1_000,
  /** Wrong tokens accepted per address on the page: this slows down guessing. */
  wrongTokensPerMinute: 10,
  /** An access token's last use is stored at most this often. */
  tokenUseNotedMs: 60 * 60_000,
  /** How long revoked and expired access tokens are listed, and how many tokens there may be. */
  deadAccessTokenKeptMs: 30 * 24 * 60 * 60_000,
  accessTokens: 10_000,
  projects: 10_000,
  /** Of the operator, and of each project. Every node holds all records. */
  secrets: 1_000,
  /** Of the operator, and of each project without `max_networks`. */
  networks: 2_048,
  /** Rows of the audit trail that a node keeps: a few hundred MiB. */
  auditRows: 500_000,
  /** Greatest page of the audit trail: a response between nodes must fit into a frame. */
  auditPage: 500,
  /**
   * Least time between two states of a node's audit trail that it publishes for others to record.
   */
  auditHeadPublishMs: 60_000,
  /** Default and greatest page size of lists. The snapshot list has its own. */
  pageDefault: 100,
  pageMax: 1_000,
  /** Events kept for readers that resume their stream. */
  eventsKept: { each: 1_024, total: 16_384 },
  /** Lifecycle events of sandboxes that a node stores for clients that poll. */
  sandboxEventsKept: { each: 20_000, total: 80_000 },
  /** Event streams that one caller has open in parallel: each holds a socket. */
  eventStreams: 64,
  /** After SIGTERM, work must be parked and the catalog closed within this time. */
  shutdownGraceMs: 20_000,
  /** A tombstone is kept at least this long, and until no member holds an older version. */
  tombstoneAgeMs: 24 * 60 * 60_000,
  tombstoneRoundMs: 10 * 60_000,
  /** Owner records wait this long for a node that was removed for its absence. */
  deletionKeptMs: 7 * 24 * 60 * 60_000,
  /** How long a proposer may write again without a prepare phase; below a tombstone's age. */
  promiseKeptMs: 10_000,
  /** Released runtime refs that a node keeps for inspection. */
  releasedRefsKept: 1_000,
  /** Memory that a sandbox is expected to use until one of its template has been measured. */
  sandboxMemoryBytes: 48 * 1024 ** 2,
  /** Memory that a guest which runs build steps is expected to use. */
  buildMemoryBytes: 256 * 1024 ** 2,
  /** The memory that new sandboxes leave free by default, and its share of a small host's. */
  memoryReserveBytes: 256 * 1024 ** 2,
  memoryReserveShare: 0.05,
  /** How long the record and the log of a deleted sandbox can be read, and how many of them. */
  endedSandboxMs: 24 * 60 * 60_000,
  endedSandboxesKept: { each: 1_000, total: 4_000 },
  /** Bytes of these records together: a list of all must fit into a frame between nodes. */
  endedRecordsBytes: { each: 4 * 1024 ** 2, total: 4 * 1024 ** 2 },
  /** Bytes kept of each of these logs, and of all together. */
  endedLogBytes: 256 * 1024,
  endedLogsBytes: { each: 64 * 1024 ** 2, total: 128 * 1024 ** 2 },
  /** How long an artifact is kept before its use is checked again. */
  artifactTtlMs: 7 * 24 * 60 * 60_000,
  /** Another node may take over from a leader that has not renewed its session for this long. */
  sessionTermMs: 8_000,
  /** An update without a majority after this time fails with `no_quorum`. */
  registerTimeoutMs: 5_000,
  /**
   * Timeout of one message to one voter: longer than a flush of a slow disk, shorter than an
   * update.
   */
  registerRequestTimeoutMs: 1_500,
  /** A voter reads the register if it hears nothing more about a value that it accepted. */
  registerLearnMs: 1_000,
  /** Timeout for one page of a previous voter's registers. */
  registerDumpTimeoutMs: 5_000,
  /** A voter that is dead for this long is replaced. A daemon's restart takes less. */
  voterReplacedAfterMs: 10_000,
  /** How long, and how many, join tokens are kept after they can no longer be used. */
  joinTokenKeptMs: 24 * 60 * 60_000,
  deadJoinTokensKept: 50,
  /** A larger difference between members' clocks makes expiry and displayed times meaningless. */
  clockSkewMs: 5 * 60_000,
} as const;
