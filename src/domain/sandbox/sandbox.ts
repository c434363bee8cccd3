/** A sandbox as its own node describes it, and the requests about its lifecycle. */
import { z } from "zod";
import { managingClientSchema } from "../access/managing-client.ts";
import { mountSchema } from "../guest/volumes/mount.ts";
import { ownerSchema } from "../access/project.ts";
import { checkpointEveryS } from "../base/durable-setting.ts";
import { shortTextSchema, textSchema } from "../base/schema-fields.ts";
import { egressSchema } from "../guest/egress/egress.ts";
import { sandboxEndSchema } from "../guest/commands/end-reason.ts";
import { mainStateSchema } from "../guest/commands/main-command.ts";
import { traceIdSchema } from "../base/tracing.ts";
import { sandboxLimitsSchema } from "../guest/resources/sandbox-limits.ts";
import { sleepAfterS } from "../base/sleep-setting.ts";
import { volumeMountSchema } from "../guest/volumes/volume.ts";
import { wantedSchema } from "./wanted.ts";
import { networkConfigSchema } from "../base/network-schema.ts";
import { projectPolicySchema } from "../access/project-policy.ts";
import { longLabelsSchema } from "../base/labels.ts";

/** DELETED is only shown for a sandbox whose record is kept for a while after its deletion. */
export const SANDBOX_STATUSES = ["STARTING", "RUNNING", "PAUSED", "STOPPED", "DELETED"] as const;

const TIMEOUT_ACTIONS = ["delete", "pause", "stop"] as const;
const DELETE_CONDITIONS = ["stopped", "detached"] as const;
/** Longest timeout: a year. */
const MAX_SANDBOX_TIMEOUT_S = 366 * 24 * 3_600;
export const sandboxTimeoutS = z.number().int().min(0).max(MAX_SANDBOX_TIMEOUT_S);

export const pauseModeSchema = z
  .enum(["full", "filesystem"])
  .describe("filesystem saves only the disk, so a resume boots the sandbox; default: full");
export type PauseMode = z.infer<typeof pauseModeSchema>;

/** Fields of a start request that control the sandbox's lifecycle. */
export const sandboxLifecycleFields = {
  name: z
    .string()
    .regex(
      /^[A-Za-z0-9][\w.-]{0,127}$/,
      "must be at most 128 letters, digits, _, . and -, and begin with a letter or digit",
    )
    .optional()
    .describe("can be used instead of the id; unique among the sandboxes of a project"),
  timeout_s: sandboxTimeoutS
    .min(1)
    .optional()
    .describe("seconds after which the sandbox ends; default: no timeout"),
  idle_timeout_s: sandboxTimeoutS
    .min(1)
    .optional()
    .describe(
      "the sandbox also times out after this many seconds without use of its processes, files " +
        "or ports",
    ),
  on_timeout: z
    .enum(TIMEOUT_ACTIONS)
    .optional()
    .describe(
      "delete (default), or pause, which keeps memory and disk; stop is the older name of delete",
    ),
  timeout_pause_mode: pauseModeSchema.optional(),
  delete_after_s: sandboxTimeoutS
    .min(1)
    .optional()
    .describe("the sandbox is deleted when it has been paused or stopped for this many seconds"),
  delete_when: z
    .enum(DELETE_CONDITIONS)
    .optional()
    .describe(
      "stopped: the sandbox is deleted when it stops. detached: also when the client that " +
        "started its main command leaves. After a lost connection the command may finish, unless " +
        "it awaits input or has not started: the sandbox is then deleted after four minutes",
    ),
  restart: z
    .string()
    .regex(
      /^(no|always|unless-stopped|on-failure(:\d{1,9})?)$/,
      "must be no, on-failure[:N], always or unless-stopped",
    )
    .optional()
    .describe("restart policy for a sandbox that has stopped, as in docker; default: no"),
  auto_resume: z
    .boolean()
    .optional()
    .describe("resumes the paused sandbox when somebody uses its processes, files or ports"),
  auto_resume_timeout_s: sandboxTimeoutS
    .min(1)
    .optional()
    .describe("the timeout after an automatic resume; default: timeout_s"),
  sleep_after_s: sleepAfterS
    .optional()
    .describe(
      "idle seconds after which the sandbox is saved to disk until its next use; its status " +
        "stays RUNNING. 0: never. Default: the setting of its template, else of its project, " +
        "else never",
    ),
  durable: z
    .boolean()
    .optional()
    .describe(
      "each pause copies the sandbox to another node, so that it can continue if its own node " +
        "is lost. Default: the setting of its template, else of its project, else false",
    ),
  checkpoint_every_s: checkpointEveryS
    .optional()
    .describe(
      "makes the sandbox durable, and also copies it at this interval while it runs; 0: never",
    ),
};

export const publicPorts = z
  .boolean()
  .describe("everybody who reaches a node may use the sandbox's ports, without a token");

/** The port at which each sandbox serves envd's protocol. */
export const ENVD_PORT = 49_983;

export const PORT_PLACEHOLDER = "${PORT}";

/** Settings for the gateway's requests to a sandbox's ports. */
export const portFields = {
  request_host: shortTextSchema
    .refine(
      (text) =>
        /^([\w.-]+|\[[\da-f:]+\])(:\d{1,5})?$/i.test(text.replaceAll(PORT_PLACEHOLDER, "1")),
      "must be a host name, optionally with a port, such as localhost:${PORT}",
    )
    .optional()
    .describe("Host header of requests to the sandbox's ports; ${PORT} stands for the port"),
  https_ports: z
    .array(z.number().int().min(1).max(65_535))
    .max(128)
    .refine((ports) => !ports.includes(ENVD_PORT), `must not have envd's port ${ENVD_PORT}`)
    .optional()
    .describe("ports that speak HTTPS; their certificates are not checked"),
  hide_localhost: z
    .boolean()
    .optional()
    .describe(
      "the gateway does not reach servers that listen only on the guest's loopback; forks, " +
        "snapshots and commits keep this",
    ),
};

export const sandboxSchema = z.looseObject({
  sandbox_id: shortTextSchema,
  name: shortTextSchema.optional(),
  project: ownerSchema,
  template_id: shortTextSchema,
  /** Generation of the template's replica that it was started from. */
  generation: z.number().int().nonnegative().optional(),
  /** The snapshot it runs on since its last rollback; absent when it runs on its template. */
  snapshot_id: shortTextSchema.optional(),
  forked_from: shortTextSchema.optional().describe("present for a fork: the original sandbox"),
  node_id: shortTextSchema,
  moved_from: shortTextSchema.optional().describe("the sandbox's node before its last move"),
  move_count: z
    .number()
    .int()
    .optional()
    .describe("number of moves between nodes; absent if there were none"),
  node_labels: z
    .record(shortTextSchema, shortTextSchema)
    .optional()
    .describe("node labels that the start request demanded; they also limit the sandbox's moves"),
  status: z.enum(SANDBOX_STATUSES),
  note: textSchema.optional().describe("the problem, if the sandbox exists but cannot be used"),
  unreachable: z
    .boolean()
    .optional()
    .describe(
      "only in lists: the sandbox's node does not respond, so `status` is the last known status",
    ),
  network: networkConfigSchema
    .optional()
    .describe("the sandbox's network rules; absent if it has none"),
  egress: egressSchema
    .optional()
    .describe("the sandbox's secrets, HTTP rules and upstream proxy, without secret values"),
  suspended_network: networkConfigSchema
    .optional()
    .describe(
      "the sandbox's own network rules, while its private networks cut it off from the " +
        "outside. They apply again when it joins a network that is not internal",
    ),
  inherited_network: z
    .array(networkConfigSchema)
    .optional()
    .describe(
      "network rules from the sandbox's template that a token with the role `use` could not " +
        "replace. A destination must pass every set, and `network` too",
    ),
  volumes: z
    .array(volumeMountSchema)
    .optional()
    .describe("the volumes that were attached as disks at the sandbox's last start"),
  mounts: z
    .array(mountSchema)
    .optional()
    .describe("volumes that other sandboxes may use at the same time"),
  served_volumes: z
    .array(z.string())
    .optional()
    .describe("volumes that are not mounted, but stand for folders which a client serves"),
  deferred_mounts: z
    .array(mountSchema)
    .optional()
    .describe(
      "volumes that are not mounted yet, because their files are still in a container's folder",
    ),
  owner: managingClientSchema.optional(),
  purpose: shortTextSchema
    .optional()
    .describe("present for a temporary guest that gives access to files: volume or image"),
  lease: z
    .object({
      restarts: z
        .boolean()
        .describe("the sandbox's restart policy applies again when the last lease ends"),
    })
    .optional()
    .describe(
      "present while a stopped sandbox is booted without its command, as by POST " +
        "/v1/sandboxes/{id}/lease; the guest stops when the last lease ends",
    ),
  warning: textSchema
    .optional()
    .describe("a problem that does not keep the sandbox from being used"),
  end: sandboxEndSchema.optional().describe("why the sandbox ended"),
  main: mainStateSchema
    .optional()
    .describe("state of the main command; present if a client has set one"),
  wanted: wantedSchema
    .optional()
    .describe("the goal of an unfinished start; absent once the start has ended"),
  architecture: z.string().optional().describe("absent: amd64"),
  variant_of: z
    .string()
    .optional()
    .describe(
      "present if template_id is a variant for another architecture: the id of the main template",
    ),
  has_config: z
    .boolean()
    .optional()
    .describe("the sandbox was started with `main`, `guest` or `client_data`"),
  pid: z.number().int().optional(),
  ports: z.record(z.string(), z.object({ host: z.string(), port: z.number().int() })),
  labels: longLabelsSchema,
  /** Duration of each step of the start, in milliseconds. */
  timings: z.record(z.string(), z.number()),
  created_at: z.string(),
  started_by: shortTextSchema
    .optional()
    .describe("the caller that started the sandbox, named as in the audit trail"),
  token_id: shortTextSchema.optional().describe("id of the access token that started the sandbox"),
  trace_id: traceIdSchema.optional(),
  timeout_s: sandboxTimeoutS.optional(),
  end_at: z
    .string()
    .optional()
    .describe("when the timeout expires; absent while the sandbox is paused"),
  idle_timeout_s: sandboxTimeoutS.optional(),
  idle_end_at: z
    .string()
    .optional()
    .describe(
      "when the idle timeout expires unless the sandbox is used; present while the sandbox is " +
        "RUNNING",
    ),
  on_timeout: z
    .enum(["stop", "pause"])
    .optional()
    .describe(
      "pause: the sandbox is paused at its timeout; stop, or absent: the sandbox is deleted",
    ),
  auto_resume: z.boolean().optional(),
  auto_resume_timeout_s: sandboxTimeoutS.optional(),
  delete_after_s: sandboxTimeoutS.optional(),
  delete_after_set_at: z.string().optional().describe("delete_after_s counts from no earlier time"),
  delete_when: z.enum(DELETE_CONDITIONS).optional(),
  timeout_pause_mode: pauseModeSchema.optional(),
  restart: shortTextSchema.optional().describe("the restart policy"),
  restart_count: z
    .number()
    .int()
    .optional()
    .describe("restarts by the restart policy since the last requested start"),
  restarted_at: z
    .string()
    .optional()
    .describe("when the restart policy last restarted the sandbox"),
  pause_reason: textSchema.optional().describe("why the node paused the sandbox without a request"),
  memory_wait: z
    .object({
      bytes: z.number().describe("free memory at which the sandbox continues at once"),
      pauses: z.number().int().describe("number of consecutive pauses for lack of memory"),
      fills: z
        .number()
        .int()
        .describe("number of those pauses in which the sandbox used most of its node's memory"),
    })
    .optional()
    .describe(
      "present while the sandbox sleeps because its node lacks memory; it continues when there " +
        "is room",
    ),
  restart_error: textSchema
    .optional()
    .describe("why the node could not restart or resume the sandbox"),
  stop_requested: z
    .boolean()
    .optional()
    .describe("the sandbox was stopped on purpose, so its restart policy does not start it again"),
  stop_keeps: z
    .boolean()
    .optional()
    .describe(
      "delete_when does not delete the stopped sandbox, because the stop had `keep` or was " +
        "part of a rollback",
    ),
  shutdown_pause: z
    .object({
      end_at: z.string().optional().describe("when the timeout expires after the resume"),
      failures: z
        .number()
        .int()
        .optional()
        .describe("number of failed attempts to resume the sandbox"),
      for_move: z
        .boolean()
        .optional()
        .describe("a move paused the sandbox, so its restart policy does not boot it"),
      for_suspension: z
        .boolean()
        .optional()
        .describe("the sandbox continues when its project's suspension ends"),
      left_s: z
        .number()
        .optional()
        .describe("instead of end_at: seconds of the timeout that are left after the resume"),
      was_asleep: z
        .boolean()
        .optional()
        .describe("the sandbox was asleep, and sleeps again afterwards"),
    })
    .optional()
    .describe(
      "present if the sandbox was paused for its host's shutdown, a move or its project's " +
        "suspension; it then resumes by itself",
    ),
  project_suspended_ms: z
    .number()
    .optional()
    .describe(
      "suspended time of the project (see its past_suspensions) by which the sandbox's " +
        "deadlines have already been extended",
    ),
  project_resumed_at: z
    .string()
    .optional()
    .describe(
      "when the project's last suspension ended; limits on the time paused or stopped count " +
        "from then on",
    ),
  pending_kills: z
    .object({
      pids: z.array(z.number()),
      guest: z.string().describe("identifies the guest in which these processes run"),
    })
    .optional()
    .describe("processes that are killed as soon as the sandbox runs again"),
  paused_at: z.string().optional(),
  sleep_after_s: sleepAfterS.optional().describe("idle seconds after which the sandbox sleeps"),
  asleep_since: z
    .string()
    .optional()
    .describe(
      "present while the sandbox sleeps: its status is RUNNING, it has no process, and any use " +
        "wakes it",
    ),
  durable: z
    .boolean()
    .optional()
    .describe("the sandbox has a copy outside its node, so it survives the loss of that node"),
  checkpoint_every_s: checkpointEveryS.optional(),
  checkpoint: z
    .object({
      taken_at: z.string(),
      is_current: z
        .boolean()
        .describe("the sandbox has not run since the checkpoint, so no work would be lost"),
      holders: z.array(z.string()),
      size_bytes: z.number().optional().describe("size that counts towards the disk quota"),
    })
    .optional()
    .describe("the latest copy of a durable sandbox outside its node"),
  recovered: z
    .object({
      at: z.string(),
      checkpoint_at: z.string().describe("when the checkpoint was taken"),
      may_lack_work: z
        .boolean()
        .describe("the sandbox may have kept running after the checkpoint; that work is lost"),
    })
    .optional()
    .describe(
      "present if the sandbox's node was lost and the sandbox continues from a checkpoint; " +
        "removed at its next pause",
    ),
  stale_copy_of: shortTextSchema
    .optional()
    .describe(
      "present for an outdated copy of the sandbox with this id. Another node took that " +
        "sandbox over while this node was away, and this node kept its own version so that you " +
        "can rescue files",
    ),
  requested_end_at: z
    .string()
    .nullable()
    .optional()
    .describe(
      "present if the project's max_lifetime_s has set end_at: when the sandbox's own timeout " +
        "would expire, or null if it has none",
    ),
  paused_until: z
    .string()
    .optional()
    .describe("when the project's max_paused_s deletes the paused sandbox"),
  running_since: z
    .string()
    .optional()
    .describe("for a project's sandbox: time of its last start or resume"),
  ran_s: z
    .number()
    .optional()
    .describe("for a project's sandbox: seconds that it ran before running_since"),
  pause_mode: pauseModeSchema.optional(),
  rolled_back_at: z.string().optional().describe("time of the sandbox's last rollback"),
  public_ports: publicPorts.optional(),
  ...portFields,
  traffic_token: shortTextSchema
    .optional()
    .describe(
      "token for the sandbox's ports, to send in E2B-Traffic-Access-Token; shown only to " +
        "callers who may work in the sandbox",
    ),
  envd_token: shortTextSchema
    .optional()
    .describe(
      "token for envd's protocol at port 49983, to send in X-Access-Token; shown only to " +
        "callers who may work in the sandbox",
    ),
  cpu_count: z.number().int().optional(),
  limits: sandboxLimitsSchema
    .loose()
    .optional()
    .describe("the hard limits in effect, after the project's ceilings have been applied"),
  requested_limits: sandboxLimitsSchema
    .loose()
    .optional()
    .describe(
      "the limits that the sandbox asked for; present while a ceiling of its project lowers " +
        "`limits`",
    ),
  project_policy: projectPolicySchema
    .loose()
    .optional()
    .describe("the project's network rules and ceilings, as the sandbox's node has applied them"),
  memory_mib: z.number().int().optional(),
  max_cpu_count: z
    .number()
    .int()
    .optional()
    .describe("largest number of processors that a resize can reach"),
  max_memory_mib: z
    .number()
    .int()
    .optional()
    .describe("largest memory size that a resize can reach"),
  guest_subnet: z
    .string()
    .optional()
    .describe(
      "address range of the network between the guest and its host; absent for 10.0.2.0/24",
    ),
  clock_offset_ms: z
    .number()
    .optional()
    .describe("how far the guest's clock was ahead of the host's clock before the last correction"),
});
export type SandboxInfo = z.infer<typeof sandboxSchema>;

/** The template or snapshot that a sandbox runs on. */
export const originSnapshotId = (info: Pick<SandboxInfo, "snapshot_id" | "template_id">): string =>
  info.snapshot_id ?? info.template_id;

/**
 * Secrets of one sandbox, which give access only to that sandbox. Never part of what other nodes
 * learn.
 */
export interface SandboxTokens {
  /** For envd's protocol: processes and files. */
  readonly envd: string;
  /** For its ports. */
  readonly traffic: string;
}

export const sandboxTimeoutSchema = z
  .strictObject({
    timeout_s: sandboxTimeoutS.nullable().describe("seconds from now; null: no timeout"),
    extend_only: z.boolean().optional().describe("never moves the end to an earlier time"),
    idle: z
      .boolean()
      .optional()
      .describe("sets an idle timeout, which each use restarts, instead of a fixed end"),
  })
  .refine(({ idle, extend_only }) => idle !== true || extend_only !== true, {
    path: ["extend_only"],
    error: "does not apply to an idle timeout",
  });
export type SandboxTimeoutRequest = z.infer<typeof sandboxTimeoutSchema>;

/** Returns when the timeout expires, as an RFC 3339 time. Undefined without a timeout. */
export const endAfter = (nowMs: number, timeoutS: number | undefined): string | undefined =>
  timeoutS === undefined ? undefined : new Date(nowMs + timeoutS * 1_000).toISOString();
