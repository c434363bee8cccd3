/**
 * Schemas of what members share about the cluster itself: its configuration with members and
 * voters, sessions and leaders, and the views of them. Each schema validates, gives the type and
 * becomes part of openapi.json.
 */
import { z } from "zod";
import { timestampSchema, shortTextSchema, textSchema } from "../base/schema-fields.ts";

const count = z.number().int().nonnegative();

/* ---- records --------------------------------------------------------------------------------- */

export const memberSchema = z.looseObject({
  node_id: shortTextSchema,
  /** libp2p peer id derived from the node's identity key. */
  peer_id: shortTextSchema,
  /** Multiaddrs at which other nodes reach it. */
  addresses: z.array(textSchema).max(32),
  joined_at: timestampSchema,
  /** A drained node leads no template and gets no new replicas. */
  drained: z.boolean(),
  down_since: timestampSchema.optional().describe("set once the member has been down for a while"),
  suspended_at: timestampSchema
    .optional()
    .describe(
      "set once the member has been down for a day; when it returns, it empties its catalog " +
        "and joins again",
    ),
});
export type Member = z.infer<typeof memberSchema>;

/**
 * The voters. `number` rises by one with each change of `nodes`. `previous` are the voters of
 * configuration `number` − 1: a voter must merge their registers before it serves this one. The
 * first configuration has no previous voters.
 */
export const voterConfigSchema = z.object({
  number: z.number().int().positive(),
  // The cluster chooses at most seven, and reduces a stored configuration that has eight.
  nodes: z.array(shortTextSchema).min(1).max(8),
  previous: z.array(shortTextSchema).max(8),
});
export type VoterConfig = z.infer<typeof voterConfigSchema>;

export const joinTokenSchema = z.looseObject({
  token_id: shortTextSchema,
  /** Hex SHA-256 of the secret. Only the token itself contains the secret. */
  secret_sha256: shortTextSchema,
  created_at: timestampSchema,
  expires_at: timestampSchema,
  uses_left: count,
  /** A revoked token admits no node. Its record stays, so that a node using it learns why. */
  revoked_at: timestampSchema.optional(),
  /** A member has issued it to a node that has proved the cluster's secret. */
  internal: z.boolean().optional(),
});

/** What the cluster has lost with a member. */
export const lossReportSchema = z.looseObject({
  node_id: shortTextSchema,
  at: timestampSchema,
  cause: shortTextSchema.describe(
    "replaced: a new member took the node's name; removed: an operator removed the node; " +
      "absent: the node was removed for its absence, with accept_sandbox_loss",
  ),
  counts: z
    .record(shortTextSchema, count)
    .describe(
      "number of lost objects by kind; `outdated` counts the objects of which an older copy is left",
    ),
  items: z
    .array(
      z.looseObject({
        kind: shortTextSchema.describe("sandbox, volume, snapshot or template"),
        id: shortTextSchema.describe("the object's id; for a volume, its name"),
        name: textSchema.optional(),
        project: shortTextSchema.optional(),
        copied_at: timestampSchema
          .optional()
          .describe("time of the copy that is left; only later changes are lost"),
      }),
    )
    .describe("all reports together name at most 500 objects"),
});
export type LossReport = z.infer<typeof lossReportSchema>;
export type LostItem = LossReport["items"][number];

/** The record `cluster/config`; its id is always CONFIG_ID. */
export const clusterConfigSchema = z.looseObject({
  cluster_id: shortTextSchema,
  created_at: timestampSchema,
  /** By node id. */
  members: z.record(shortTextSchema, memberSchema),
  voters: voterConfigSchema,
  /** Removed nodes by peer id, so that a refused node learns why. */
  removed: z.record(shortTextSchema, z.object({ node_id: shortTextSchema, at: timestampSchema })),
  /** By peer id: those of `removed` that were only absent, and may return with their disks. */
  absent: z.record(shortTextSchema, z.looseObject({ drained: z.boolean() })).optional(),
  /** Oldest first. They are part of this record, so that no removal can lack its report. */
  losses: z.array(lossReportSchema).optional(),
  /** By token id. */
  tokens: z.record(shortTextSchema, joinTokenSchema),
  /** Fingerprints of records that nodes had in common with the cluster before they joined it. */
  known_records: z.array(shortTextSchema).optional(),
  /** The lost cluster that this one continues, and the survivors whose records it has. */
  took_over: z.object({ cluster_id: shortTextSchema, nodes: z.array(shortTextSchema) }).optional(),
});
export type ClusterConfig = z.infer<typeof clusterConfigSchema>;

export const CONFIG_ID = "config";

/** The record `session/<node>`. The session is alive as long as `beat` keeps rising. */
export const sessionSchema = z.looseObject({
  node_id: shortTextSchema,
  /** Rises by one when the node starts a new session, or when another node ends this one. */
  incarnation: z.number().int().positive(),
  /** Rises by one with each renewal of an incarnation. */
  beat: count,
  term_ms: z.number().int().positive(),
  ended: z.boolean(),
});
export type SessionRecord = z.infer<typeof sessionSchema>;

/** The record `leader/<template>`. A template's epoch rises by one with each claim. */
export const leaderSchema = z.looseObject({
  template_id: shortTextSchema,
  node_id: shortTextSchema,
  incarnation: z.number().int().positive(),
  epoch: z.number().int().positive(),
  /** The leader gave it up: any node may claim it at once. */
  released: z.boolean(),
  since: timestampSchema,
});
export type LeaderRecord = z.infer<typeof leaderSchema>;

/** Pseudo template id: its leader runs the cluster's maintenance. */
export const CLUSTER_MAINTENANCE = "@cluster";

/** A fact: how many sandboxes use a template on the node. The full list is fetched on demand. */
export const refsSchema = z.looseObject({
  template_id: shortTextSchema,
  count,
  /** The first few of them. */
  sandboxes: z.array(shortTextSchema).max(5),
  /** How many of the refs belong to checkpoints that the node holds for other nodes. */
  copies: count.optional(),
  /** When a sandbox there last started or stopped using the template. */
  last_used_at: timestampSchema.optional(),
});
export type RefsFact = z.infer<typeof refsSchema>;

/* ---- views ----------------------------------------------------------------------------------- */

export const LIVENESS_STATES = ["alive", "suspect", "dead"] as const;
export type LivenessState = (typeof LIVENESS_STATES)[number];

export const memberViewSchema = memberSchema.extend({
  self: z.boolean(),
  voter: z.boolean(),
  liveness: z.enum(LIVENESS_STATES),
  /** When this node saw `liveness` change. */
  liveness_since: timestampSchema,
  connected: z.boolean(),
  /** Templates that the node should hold, and how many of them are READY; 100 % if none. */
  wanted: count,
  ready: count,
  coverage_pct: z.number(),
  /** It has had all its templates once since it joined or returned, so it counts as ready. */
  warm: z.boolean(),
  /** Whether the state hashes were equal at the last comparison; null before the first one. */
  in_sync: z.boolean().nullable(),
  compared_at: timestampSchema.optional(),
  /** Age of changes from that node when they arrive here, as a moving median. */
  lag_ms: z.number().nonnegative().optional(),
  leads: count,
  version: z.string(),
});
export type MemberView = z.infer<typeof memberViewSchema>;

export const divergenceSchema = z.object({
  node_id: z.string(),
  since: timestampSchema,
  /** How many entries differ; `entries` has the first few. */
  count,
  entries: z.array(
    z.object({
      owner: z.string(),
      kind: z.string(),
      id: z.string(),
      /** Version here and there; 0 when the node does not have the entry. */
      here: count,
      there: count,
    }),
  ),
});
export type Divergence = z.infer<typeof divergenceSchema>;

/** A problem between this node and another that an operator has to solve. */
export const clusterWarningSchema = z.object({
  /** An error code: node_removed, cluster_mismatch, identity_copied, clock_skew, … */
  code: z.string(),
  /** The other node. */
  node_id: z.string(),
  detail: z.string(),
  /** Instructions for the operator. */
  advice: z.string(),
  since: timestampSchema,
});
export type ClusterWarning = z.infer<typeof clusterWarningSchema>;

/** A malformed message from another node, refused by this one. Repetitions are counted. */
export const refusedMessageSchema = z.object({
  /** When it last arrived. */
  at: timestampSchema,
  count,
  peer_id: z.string(),
  /** Blank when the peer is not a member. */
  node_id: z.string(),
  /** Topic or protocol. */
  channel: z.string(),
  reason: z.string(),
  size_bytes: count,
  /** Its first 4 KiB in base64; blank on channels that carry tokens and passwords. */
  content: z.string(),
});
export type RefusedMessage = z.infer<typeof refusedMessageSchema>;

export const clusterViewSchema = z.object({
  /** False for a lone node, which is its own quorum. */
  clustered: z.boolean(),
  waiting_for: z
    .string()
    .optional()
    .describe("for a node with a cluster secret that is in no cluster yet: what it waits for"),
  cluster_id: z.string(),
  node_id: z.string(),
  peer_id: z.string(),
  /** This node's own multiaddrs. */
  addresses: z.array(z.string()),
  state_hash: z.string(),
  quorum: z.object({
    available: z.boolean(),
    /** Why there is no quorum, or a warning, such as that a cluster of two needs both nodes. */
    note: z.string(),
    number: count,
    voters: z.array(z.string()),
    /** Voters that this node considers alive. */
    alive: z.array(z.string()),
    changing: z.boolean(),
  }),
  members: z.array(memberViewSchema),
  guests: z
    .object({
      groups: z.array(
        z.object({
          nodes: z
            .array(z.string())
            .describe("nodes that can run each other's newly booted guests"),
          refused_by: z
            .array(z.object({ nodes: z.array(z.string()), reason: z.string() }))
            .describe("nodes that cannot run this group's guests; all other nodes can"),
        }),
      ),
      best_guest_cpu: z
        .string()
        .optional()
        .describe("the best value of guest_cpu that all nodes support"),
    })
    .optional(),
  leaders: z.array(
    z.object({
      template_id: z.string(),
      node_id: z.string(),
      epoch: count,
      since: z.string(),
      valid: z.boolean(),
    }),
  ),
  sessions: z.array(sessionSchema),
  divergence: z.array(divergenceSchema),
  warnings: z.array(clusterWarningSchema),
  losses: z
    .array(lossReportSchema)
    .optional()
    .describe(
      "reports of the data that was lost with members, oldest first; each is kept for a week, " +
        "or until it is acknowledged",
    ),
  tokens: z.array(joinTokenSchema.omit({ secret_sha256: true, internal: true })),
  /** Gossip messages and requests since start, by outcome: accepted, rejected:<reason>, … */
  messages: z.record(z.string(), count),
});
export type ClusterView = z.infer<typeof clusterViewSchema>;

/** How one artifact spreads through the cluster, as this node knows it. */
export const swarmViewSchema = z.object({
  artifact_id: z.string(),
  digest: z.string(),
  size_bytes: z.number(),
  /** Chunks that are not holes. */
  chunk_count: count,
  nodes: z.array(
    z.object({
      node_id: z.string(),
      have_chunks: count,
      complete: z.boolean(),
      /** Chunks that the node copied from other artifacts on its own disk. */
      reused_chunks: count,
      /** Bytes received, by the node id of the sender. */
      sources: z.record(z.string(), z.number()),
      sent_bytes: z.number(),
      down_bps: z.number(),
      up_bps: z.number(),
    }),
  ),
});
export type SwarmView = z.infer<typeof swarmViewSchema>;

export const createTokenSchema = z.strictObject({
  /** Seconds until it expires. */
  ttl_seconds: z
    .number()
    .int()
    .min(10)
    .max(30 * 24 * 3_600)
    .default(3_600),
  uses: z.number().int().min(1).max(1_000).default(1),
});
export type CreateTokenRequest = z.input<typeof createTokenSchema>;

export const createdTokenSchema = z.object({
  token_id: z.string(),
  token: z.string(),
  expires_at: timestampSchema,
  uses_left: count,
});
export type CreatedToken = z.infer<typeof createdTokenSchema>;

export const joinSchema = z.strictObject({
  token: z.string().trim().min(1, "must not be blank").max(65_536),
  /** A node that has templates or settings of its own may only join if it may drop them. */
  discard: z.boolean().default(false),
  accept_data_loss: z
    .boolean()
    .default(false)
    .describe("with discard: also drop templates that cannot be rebuilt from an image"),
});
export type JoinRequest = z.input<typeof joinSchema>;

export const connectSchema = z.strictObject({
  address: z
    .string()
    .trim()
    .min(1, "must not be blank")
    .max(1_024)
    .describe(
      "address of any other member: host, host:port (7331 when left out), [ipv6]:port, multiaddr",
    ),
});
export type ConnectRequest = z.infer<typeof connectSchema>;

export const connectedSchema = z.object({ node_id: z.string() });
export type Connected = z.infer<typeof connectedSchema>;
