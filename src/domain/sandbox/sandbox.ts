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

/** DELETED is only shown for a sandbox whose record is kept for a while after its deletion. */
export const SANDBOX_STATUSES = ["STARTING", "RUNNING", "PAUSED", "STOPPED", "DELETED"] as const;

const TIMEOUT_ACTIONS = ["delete", "pause", "stop"] as const;
const DELETE_CONDITIONS = ["stopped", "detached"] as const;
/** Longest timeout: a year. */
const MAX_SANDBOX_TIMEOUT_S = 366 * 24 * 3_600;
export const sandboxTimeoutS = z.number().int().min(0).max(MAX_SANDBOX_TIMEOUT_S);

export const pauseModeSchema = z
  .enum(["full", "filesystem"])
  .describe("filesystem keeps only the disk, from which a resume boots; default: full");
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
    .describe("can be used instead of the id; no other sandbox of the cluster may have it"),
  timeout_s: sandboxTimeoutS
    .min(1)
    .optional()
    .describe("seconds after which the sandbox ends; default: no timeout"),
  idle_timeout_s: sandboxTimeoutS
    .min(1)
    .optional()
    .describe(
      "it also times out after so many seconds without use of its processes, files or ports",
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
    .describe("it is deleted when it has been paused or stopped for so many seconds"),
  delete_when: z
    .enum(DELETE_CONDITIONS)
    .optional()
    .describe(
      "stopped: it is deleted when it stops. detached: also when the client that started its " +
        "main command disconnects, or when it has had no such client for a minute",
    ),
  restart: z
    .string()
    .regex(
      /^(no|always|unless-stopped|on-failure(:\d{1,9})?)$/,
      "must be no, on-failure[:N], always or unless-stopped",
    )
    .optional()
    .describe("when its node starts it again after it has stopped, as in docker; default: no"),
  auto_resume: z
    .boolean()
    .optional()
    .describe("resumes it when it is paused and somebody uses its processes, files or ports"),
  auto_resume_timeout_s: sandboxTimeoutS
    .min(1)
    .optional()
    .describe("its timeout from such a resume on; default: timeout_s"),
  sleep_after_s: sleepAfterS
    .optional()
    .describe(
      "idle seconds after which its process ends until its next use, while it stays RUNNING; " +
        "0: never; default: the setting of its template, else of its project, else never",
    ),
  durable: z
    .boolean()
    .optional()
    .describe(
      "another node gets a copy of each pause, from which it continues if its node is lost; " +
        "default: the setting of its template, else of its project, else false",
    ),
  checkpoint_every_s: checkpointEveryS
    .optional()
    .describe("makes it durable, and also copies it at this interval while it runs; 0: never"),
};

export const publicPorts = z
  .boolean()
  .describe("everybody who reaches a node may use its ports, without a token");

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
    .describe("Host header of requests to its ports; ${PORT} stands for the port"),
  https_ports: z
    .array(z.number().int().min(1).max(65_535))
    .max(128)
    .refine((ports) => !ports.includes(ENVD_PORT), `must not have envd's port ${ENVD_PORT}`)
    .optional()
    .describe("ports that speak HTTPS; their certificates are not checked"),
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
  forked_from: shortTextSchema.optional().describe("the sandbox that it is a copy of"),
  node_id: shortTextSchema,
  moved_from: shortTextSchema.optional().describe("the node that had it before its last move"),
  move_count: z.number().int().optional().describe("how often it has moved; absent if never"),
  node_labels: z
    .record(shortTextSchema, shortTextSchema)
    .optional()
    .describe("labels that its start has asked of its node; they also limit its moves"),
  status: z.enum(SANDBOX_STATUSES),
  note: textSchema.optional().describe("the problem, if the sandbox exists but cannot be used"),
  unreachable: z
    .boolean()
    .optional()
    .describe("in lists: its node does not respond, and the status is the last known one"),
  network: networkConfigSchema.optional().describe("what it may reach; absent without rules"),
  egress: egressSchema
    .optional()
    .describe("its secrets, HTTP rules and upstream proxy, without values"),
  suspended_network: networkConfigSchema
    .optional()
    .describe("present while its networks give it no way out: the rules that apply once they do"),
  inherited_network: z
    .array(networkConfigSchema)
    .optional()
    .describe("rules of its template that hold as well, because the role use cannot lift them"),
  volumes: z.array(volumeMountSchema).optional().describe("the disks of its last start"),
  mounts: z.array(mountSchema).optional().describe("volumes that it may share with others"),
  deferred_mounts: z
    .array(mountSchema)
    .optional()
    .describe("volumes whose files are still on the disk of a container of 0.3.0"),
  owner: managingClientSchema.optional(),
  purpose: shortTextSchema
    .optional()
    .describe("present for a temporary guest of the daemon: volume or image"),
  lease: z
    .object({ restarts: z.boolean().describe("its restart policy applies again afterwards") })
    .optional()
    .describe("its guest runs only for a lease, and stops with the last lease"),
  warning: textSchema.optional().describe("a problem of a sandbox that can be used"),
  end: sandboxEndSchema.optional().describe("why it ended"),
  main: mainStateSchema.optional().describe("present if a client has given it a main command"),
  wanted: wantedSchema.optional().describe("present while a start is unfinished: its goal"),
  architecture: z.string().optional().describe("absent: amd64"),
  variant_of: z.string().optional().describe("the template of which template_id is a variant"),
  has_config: z.boolean().optional().describe("it was started with main, guest or client_data"),
  pid: z.number().int().optional(),
  ports: z.record(z.string(), z.object({ host: z.string(), port: z.number().int() })),
  labels: z.record(shortTextSchema, textSchema),
  /** Duration of each step of the start, in milliseconds. */
  timings: z.record(z.string(), z.number()),
  created_at: z.string(),
  started_by: shortTextSchema.optional().describe("caller that started it, as in the audit trail"),
  token_id: shortTextSchema.optional().describe("access token that started it"),
  trace_id: traceIdSchema.optional(),
  timeout_s: sandboxTimeoutS.optional(),
  end_at: z.string().optional().describe("when its timeout expires; absent while it is paused"),
  idle_timeout_s: sandboxTimeoutS.optional(),
  idle_end_at: z
    .string()
    .optional()
    .describe("when its idle timeout expires unless it is used; present while it is RUNNING"),
  on_timeout: z.enum(["stop", "pause"]).optional().describe("absent or stop: it is deleted"),
  auto_resume: z.boolean().optional(),
  auto_resume_timeout_s: sandboxTimeoutS.optional(),
  delete_after_s: sandboxTimeoutS.optional(),
  delete_when: z.enum(DELETE_CONDITIONS).optional(),
  timeout_pause_mode: pauseModeSchema.optional(),
  restart: shortTextSchema.optional().describe("its restart policy"),
  restart_count: z
    .number()
    .int()
    .optional()
    .describe("restarts by its policy since its last start on request"),
  restarted_at: z.string().optional().describe("time of the last of these restarts"),
  pause_reason: textSchema.optional().describe("why its node has paused it without a request"),
  memory_wait: z
    .object({
      bytes: z.number().describe("the free memory with which it continues at once"),
      pauses: z.number().int().describe("pauses for memory in a row"),
      fills: z.number().int().describe("those of them at which it had most of its node's memory"),
    })
    .optional()
    .describe("it is asleep because its node lacks memory, and continues when there is room"),
  restart_error: textSchema.optional().describe("why its node could not restart or resume it"),
  stop_requested: z.boolean().optional().describe("a stop holds back its restart policy"),
  stop_keeps: z.boolean().optional().describe("its last stop holds back delete_when"),
  shutdown_pause: z
    .object({
      end_at: z.string().optional().describe("when its timeout expires after the resume"),
      failures: z.number().int().optional().describe("failed attempts to resume it"),
      for_move: z
        .boolean()
        .optional()
        .describe("a move has paused it, so its restart policy does not boot it"),
      for_suspension: z.boolean().optional().describe("it continues when its project is resumed"),
      left_s: z.number().optional().describe("replaces end_at: seconds from the resume"),
      was_asleep: z.boolean().optional().describe("it continues asleep"),
    })
    .optional()
    .describe(
      "it was paused for its host's shutdown, a move or its project's suspension, and resumes by itself",
    ),
  project_suspended_ms: z
    .number()
    .optional()
    .describe("the part of its project's past_suspensions that its deadlines take into account"),
  project_resumed_at: z
    .string()
    .optional()
    .describe("the end of its last suspension, from which its time paused or stopped counts anew"),
  pending_kills: z
    .object({
      pids: z.array(z.number()),
      guest: z.string().describe("identifies the guest that has them"),
    })
    .optional()
    .describe("processes that are killed as soon as it runs again"),
  paused_at: z.string().optional(),
  sleep_after_s: sleepAfterS.optional().describe("idle seconds after which it sleeps"),
  asleep_since: z
    .string()
    .optional()
    .describe("present while it sleeps: it is RUNNING without a process, and any use wakes it"),
  durable: z.boolean().optional().describe("it outlives its node"),
  checkpoint_every_s: checkpointEveryS.optional(),
  checkpoint: z
    .object({
      taken_at: z.string(),
      is_current: z.boolean().describe("it has not run since, so no work would be lost"),
      holders: z.array(z.string()),
      size_bytes: z.number().optional().describe("what it counts in a quota"),
    })
    .optional()
    .describe("the latest copy of a durable sandbox outside its node"),
  recovered: z
    .object({
      at: z.string(),
      checkpoint_at: z.string().describe("when the checkpoint was taken"),
      may_lack_work: z.boolean().describe("it may have run on after the checkpoint"),
    })
    .optional()
    .describe("its node was lost, and it continues from a checkpoint; until its next pause"),
  stale_copy_of: shortTextSchema
    .optional()
    .describe("it is what a returned node had of that sandbox, which another node has taken over"),
  requested_end_at: z
    .string()
    .nullable()
    .optional()
    .describe(
      "present if its project's max_lifetime_s has set end_at: the end by its timeout, or null",
    ),
  paused_until: z.string().optional().describe("when its project's max_paused_s deletes it"),
  running_since: z.string().optional().describe("in a project: its last start or resume"),
  ran_s: z.number().optional().describe("in a project: how long it has run before that"),
  pause_mode: pauseModeSchema.optional(),
  rolled_back_at: z.string().optional().describe("time of its last rollback"),
  public_ports: publicPorts.optional(),
  ...portFields,
  traffic_token: shortTextSchema
    .optional()
    .describe("opens its ports, in E2B-Traffic-Access-Token; for callers who may work in it"),
  envd_token: shortTextSchema
    .optional()
    .describe("X-Access-Token of envd's protocol at port 49983; for callers who may work in it"),
  cpu_count: z.number().int().optional(),
  limits: sandboxLimitsSchema
    .loose()
    .optional()
    .describe("its hard limits, lowered to its project's ceilings"),
  requested_limits: sandboxLimitsSchema
    .loose()
    .optional()
    .describe("present while a ceiling lowers `limits`: the limits that it has asked for"),
  project_policy: projectPolicySchema
    .loose()
    .optional()
    .describe("network rules and ceilings of its project, as its node has applied them"),
  memory_mib: z.number().int().optional(),
  max_cpu_count: z.number().int().optional().describe("most processors that a resize can give it"),
  max_memory_mib: z.number().int().optional().describe("most memory that a resize can give it"),
  guest_subnet: z
    .string()
    .optional()
    .describe("the range between its guest and the host, unless that is 10.0.2.0/24"),
  clock_offset_ms: z
    .number()
    .optional()
    .describe("by how much its clock was ahead of its host's before the last correction"),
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
    message: "does not apply to an idle timeout",
  });
export type SandboxTimeoutRequest = z.infer<typeof sandboxTimeoutSchema>;

/** Returns when the timeout expires, as an RFC 3339 time. Undefined without a timeout. */
export const endAfter = (nowMs: number, timeoutS: number | undefined): string | undefined =>
  timeoutS === undefined ? undefined : new Date(nowMs + timeoutS * 1_000).toISOString();
