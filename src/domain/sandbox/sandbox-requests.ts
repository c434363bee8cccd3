/** Requests and responses about pausing, resuming and copying sandboxes. */
import { z } from "zod";
import { managingClientSchema } from "../access/managing-client.ts";
import { mountRequestsSchema } from "../guest/volumes/mount.ts";
import { withoutFields, withoutUndefined } from "../base/fields.ts";
import { platformSchema } from "../base/schema-fields.ts";
import { startEgressSchema } from "../guest/egress/egress.ts";
import { guestOptionsSchema } from "../guest/agent/guest-options.ts";
import { healthLogSchema } from "../guest/commands/health-check.ts";
import { graceSchema, mainRequestSchema, toMainCommand } from "../guest/commands/main-command.ts";
import { membershipSchema, startNetworksSchema } from "../guest/network/private-network.ts";
import type { SandboxRequest } from "../records/request-schema.ts";
import {
  sandboxSchema,
  sandboxTimeoutS,
  pauseModeSchema,
  portFields,
  publicPorts,
  sandboxLifecycleFields,
} from "./sandbox.ts";
import { sizeFields } from "./guest-size.ts";
import { environmentSchema } from "../guest/commands/process-requests.ts";
import { sandboxLimitsSchema } from "../guest/resources/sandbox-limits.ts";
import { volumeMountsSchema, volumeNameSchema } from "../guest/volumes/volume.ts";
import { nodeLabelsSchema } from "../node/node-labels.ts";
import { networkChangeSchema } from "../base/network-schema.ts";
import { longLabelsSchema } from "../base/labels.ts";

export const pauseSandboxSchema = z.strictObject({ mode: pauseModeSchema.optional() });
export type PauseSandboxRequest = z.infer<typeof pauseSandboxSchema>;

export const resumeSandboxSchema = z.strictObject({
  boot: z.boolean().optional().describe("boots a paused sandbox from its disk, without its memory"),
  timeout_s: sandboxTimeoutS
    .optional()
    .describe("seconds from now; never moves the end of a running sandbox to an earlier time"),
});
export type ResumeSandboxRequest = z.infer<typeof resumeSandboxSchema>;

export const startSandboxSchema = z.strictObject({
  timeout_s: sandboxTimeoutS
    .min(1)
    .optional()
    .describe("seconds from now; default: the timeout of the sandbox's first start"),
  idle: z.boolean().optional().describe("boots without the sandbox's own command and its probe"),
});
export type StartSandboxRequest = z.infer<typeof startSandboxSchema>;

export const stopSandboxSchema = z.strictObject({
  grace_s: graceSchema
    .optional()
    .describe(
      "seconds between SIGTERM to the main command and the end of all processes; default: 10",
    ),
  signal: mainRequestSchema.shape.stop_signal.describe(
    "signal to send instead of SIGTERM, or instead of the main command's stop_signal",
  ),
  keep: z
    .boolean()
    .optional()
    .describe(
      "delete_when does not delete the sandbox after this stop, so it can be started again",
    ),
});
export type StopSandboxRequest = z.infer<typeof stopSandboxSchema>;

const portNumber = z.number().int().min(1).max(65_535);

const publishedPortsSchema = z
  .array(
    z.strictObject({
      port: portNumber,
      host_port: portNumber
        .optional()
        .describe(
          "needs a token without a project and with the role `write`; default: a free port",
        ),
    }),
  )
  .max(64)
  .refine(
    (all) => new Set(all.map(({ port }) => port)).size === all.length,
    "must have each port of the sandbox once",
  )
  .describe("ports that the sandbox's node forwards from 127.0.0.1, besides those of the template");

export interface ResumedSandbox {
  readonly sandbox: z.infer<typeof sandboxSchema>;
  /** False when it was running already. */
  readonly resumed: boolean;
}

/** Maximum number of copies in one request. */
export const MAX_FORKS = 100;

export const forkSandboxSchema = z.strictObject({
  count: z.number().int().min(1).max(MAX_FORKS).optional().describe("number of copies; default 1"),
  timeout_s: sandboxTimeoutS
    .optional()
    .describe("timeout of each copy; default: the original's timeout"),
  labels: longLabelsSchema.optional().describe("added to the original's labels"),
  serves_folders: z
    .boolean()
    .optional()
    .describe("the caller serves the original's host folders to each copy"),
});
export type ForkSandboxRequest = z.infer<typeof forkSandboxSchema>;

/** Each copy has either a sandbox or an error. */
export const forkedSchema = z.object({
  sandbox: sandboxSchema.optional(),
  error: z.object({ code: z.string(), detail: z.string() }).optional(),
});
export type ForkedSandbox = z.infer<typeof forkedSchema>;

/** Lets the scheduler choose where a request takes a node's id. */
export const ANY_NODE = "any";

export const runSandboxSchema = z.strictObject({
  template_id: z.string().trim().min(1, "must not be blank").max(256),
  sandbox_id: z
    .string()
    .regex(/^[a-z0-9][a-z0-9-]{0,62}$/, "must be lower-case letters, digits and dashes")
    .optional(),
  labels: longLabelsSchema.optional(),
  env: environmentSchema
    .optional()
    .describe("environment variables of commands in the sandbox, added to those of the template"),
  network: networkChangeSchema
    .optional()
    .describe("changes of the template's network rules; the role `use` can only add restrictions"),
  egress: startEgressSchema
    .optional()
    .describe(
      "secrets, HTTP rules and an upstream proxy for the sandbox's outgoing requests, besides " +
        "those of its snapshot",
    ),
  public_ports: publicPorts.optional(),
  ...portFields,
  ports: publishedPortsSchema.optional(),
  volumes: volumeMountsSchema.optional(),
  mounts: mountRequestsSchema.optional(),
  served_volumes: z
    .array(volumeNameSchema)
    .max(32)
    .optional()
    .describe(
      "volumes that stand for folders which the client serves through `guest.folders`. They " +
        "are not mounted, but their needed_by lists the sandbox",
    ),
  owner: managingClientSchema.optional(),
  purpose: z
    .enum(["image", "volume"])
    .optional()
    .describe(
      "starts a temporary guest that only gives access to the files of its image or mounts, " +
        "without a command or a network. The guest is deleted when its last lease ends, or after " +
        "30 seconds without use",
    ),
  ...sizeFields,
  idle: z
    .boolean()
    .optional()
    .describe(
      "starts without the template's command, unless that command already runs in the saved guest",
    ),
  boot: z
    .boolean()
    .optional()
    .describe(
      "boots from the disk of the snapshot or template, which also works on a node that cannot " +
        "run the saved memory",
    ),
  platform: platformSchema.describe(
    "such as linux/arm64; default: the architecture that the chosen node prefers",
  ),
  disk_sync: z
    .boolean()
    .optional()
    .describe(
      "false: syncs in the guest return at once, and a power cut may damage the sandbox's disk",
    ),
  limits: sandboxLimitsSchema
    .optional()
    .describe("hard limits, which the sandbox's forks, snapshots and commits keep; default: none"),
  node: z
    .string()
    .min(1)
    .max(256)
    .optional()
    .describe(
      "id of the only node that may start the sandbox, or self; any: the scheduler chooses. " +
        "Default: the node that gets the request, or another node if that node cannot start the " +
        "sandbox",
    ),
  node_labels: nodeLabelsSchema.optional().describe("labels that the sandbox's node must have"),
  networks: startNetworksSchema
    .optional()
    .describe("private networks that the sandbox joins, all of its own project"),
  default_network: z
    .boolean()
    .optional()
    .describe(
      "false: the sandbox reaches the outside only while it is in a network that is not " +
        "internal; true: also while it is only in internal networks. Its network rules apply " +
        "either way",
    ),
  main: mainRequestSchema
    .optional()
    .describe(
      "the main command. It does not run until POST /v1/sandboxes/{id}/start or " +
        "/v1/sandboxes/{id}/main",
    ),
  guest: guestOptionsSchema.optional().describe("names, mounts and limits inside the guest"),
  client_data: z
    .string()
    .max(65_536)
    .optional()
    .describe(
      "the client's own data, which GET /v1/sandboxes/{id}/config returns; not for secrets",
    ),
  ...sandboxLifecycleFields,
});
export type RunSandboxRequest = z.infer<typeof runSandboxSchema>;

/** The idle timeout deletes a guest that a killed daemon or client has left. */
const TEMPORARY_GUEST = {
  idle: true,
  idle_timeout_s: 30,
  on_timeout: "delete",
  delete_when: "stopped",
  sleep_after_s: 0,
  durable: false,
  network: { allow_internet_access: false },
} as const;

/** Adds the settings that follow from `purpose`. */
export const withPurposeSettings = (request: RunSandboxRequest): RunSandboxRequest =>
  request.purpose === undefined ? request : { ...request, ...TEMPORARY_GUEST };

export const sandboxSettingsSchema = runSandboxSchema.pick({
  name: true,
  restart: true,
  client_data: true,
});
export type SandboxSettings = z.infer<typeof sandboxSettingsSchema>;

export const sandboxConfigSchema = z.object({
  env: z
    .array(z.string())
    .describe(
      "`KEY=VALUE`, including the template's variables; if a key is repeated, its last value counts",
    ),
  main: mainRequestSchema.optional(),
  guest: guestOptionsSchema.optional(),
  client_data: z.string().optional(),
  health: healthLogSchema.optional(),
  networks: z.array(membershipSchema).optional(),
});
export type SandboxConfig = z.infer<typeof sandboxConfigSchema>;
export const MAX_CONFIGS_PER_REQUEST = 200;

/** Reports whether a request or a stored request needs the feature `containers` of its node. */
export const needsContainers = ({
  main,
  guest,
  client_data,
}: Pick<RunSandboxRequest, "main" | "guest" | "client_data">): boolean =>
  (main ?? guest ?? client_data) !== undefined;

/** Adds the fields of `needsContainers` to the template's request. */
export function withContainerFields(
  template: SandboxRequest,
  { main, guest, client_data }: RunSandboxRequest,
): SandboxRequest {
  // Nobody serves the folders of a snapshot's sandbox to this sandbox.
  const inherited = template.guest && withoutFields(template.guest, "folders");
  const spec = withoutUndefined({
    ...template,
    client_data,
    guest: guest ? { ...inherited, ...guest } : inherited,
  });
  if (main === undefined) return spec;
  const [first, ...others] = (spec.containers ?? []).filter((container) => container !== null);
  // The guest then creates the folder before its root becomes read-only.
  const working_dir = guest?.read_only === true ? main.working_dir : undefined;
  return {
    ...spec,
    main_command: toMainCommand(main, template.main_command),
    ...(working_dir && { containers: [{ ...first, working_dir }, ...others] }),
  };
}
