/** Schemas of the requests that create templates. Records store these requests. */
import { z } from "zod";
import {
  platformSchema,
  textSchema,
  shortTextSchema,
  stringMapSchema,
} from "../base/schema-fields.ts";
import {
  containerOverridesSchema,
  guestStartSchema,
  httpProbeSchema,
} from "../guest/commands/container.ts";
import { storedEgressSchema } from "../guest/egress/egress.ts";
import { guestOptionsSchema } from "../guest/agent/guest-options.ts";
import { MAX_INHERITED_NETWORKS } from "../guest/egress/network-rules.ts";
import { mainCommandSchema } from "../guest/commands/main-command.ts";
import { sandboxLimitsSchema } from "../guest/resources/sandbox-limits.ts";
import { savedVolumesSchema } from "../guest/volumes/mount.ts";
import { nameSchema } from "./tag.ts";
import { networkConfigSchema } from "../base/network-schema.ts";

export const DEFAULT_COPIES = 2;
export const MAX_COPIES = 1_000;
const MAX_EXPIRY_S = 10 * 365 * 86_400;

export const createFromImageSchema = z.strictObject({
  request_id: shortTextSchema.optional(),
  source_image_ref: z.string().trim().min(1, "must not be blank").max(1_024),
  registry_username: shortTextSchema.optional(),
  registry_password: textSchema.optional(),
  template_id: shortTextSchema
    .optional()
    .describe("accepted and ignored: the template always gets a new id"),
  display_name: nameSchema
    .optional()
    .describe(
      "name that can be used instead of the id; a name points to its newest successful build",
    ),
  instance_type: shortTextSchema.optional(),
  network_type: shortTextSchema.optional(),
  cube_network_config: networkConfigSchema.optional(),
  writable_layer_size: z.string().trim().min(1, "must not be blank").max(32),
  exposed_ports: z.array(z.number().int().min(1).max(65_535)).max(64).optional(),
  distribution_scope: z.array(shortTextSchema).max(1_000).optional(),
  platform: platformSchema.describe(
    "converts only this architecture, such as linux/arm64; default: the architectures of the " +
      "nodes",
  ),
  on_demand: z
    .boolean()
    .optional()
    .describe(
      "only some nodes store the whole image; other nodes fetch the chunks that their " +
        "sandboxes read",
    ),
  copies: z
    .number()
    .int()
    .min(1)
    .max(MAX_COPIES)
    .optional()
    .describe(
      `with on_demand: number of nodes that store the whole image; default: ${DEFAULT_COPIES}`,
    ),
  expire_after_s: z
    .number()
    .int()
    .min(1)
    .max(MAX_EXPIRY_S)
    .optional()
    .describe("delete the template after it has had no sandbox on any node for this many seconds"),
  container_overrides: containerOverridesSchema.optional(),
  labels: stringMapSchema.optional(),
  wait: z.boolean().optional().describe("accepted and ignored: clients poll the job instead"),
  with_cube_ca: z.boolean().optional(),
  enable_ivshmem: z.boolean().optional(),
});
export type CreateFromImageRequest = z.infer<typeof createFromImageSchema>;

const containerSchema = z.looseObject({
  name: shortTextSchema.optional(),
  image: z
    .looseObject({ image: textSchema.optional(), annotations: stringMapSchema.optional() })
    .optional(),
  command: z.array(textSchema).optional(),
  args: z.array(textSchema).optional(),
  envs: z.array(z.strictObject({ key: z.string(), value: z.string() })).optional(),
  working_dir: textSchema.optional(),
  resources: z
    .looseObject({ cpu: shortTextSchema.optional(), mem: shortTextSchema.optional() })
    .optional(),
  probe: httpProbeSchema.optional(),
  start: guestStartSchema.optional(),
  security_context: z.record(z.string(), z.unknown()).optional(),
  r_limit: z.looseObject({ no_file: z.number().int().positive().optional() }).optional(),
});

/** A sandbox create request, as far as templates need it. Unknown fields are kept. */
export const sandboxRequestSchema = z.looseObject({
  request_id: shortTextSchema.optional(),
  template_id: shortTextSchema.optional(),
  preferred_node_id: shortTextSchema.optional(),
  instance_type: shortTextSchema.optional(),
  network_type: shortTextSchema.optional(),
  architecture: shortTextSchema
    .optional()
    .describe("architecture of the guest; a template without this field is amd64"),
  runtime_handler: shortTextSchema.optional(),
  namespace: shortTextSchema.optional(),
  annotations: stringMapSchema.optional(),
  labels: stringMapSchema.optional(),
  distribution_scope: z.array(shortTextSchema).max(1_000).optional(),
  limits: sandboxLimitsSchema.loose().optional(),
  volumes: z.array(z.looseObject({ name: shortTextSchema })).optional(),
  containers: z.array(containerSchema.nullable()).optional(),
  disk_sync: z
    .boolean()
    .optional()
    .describe("in a snapshot: the value with which the saved sandbox was started"),
  guest: guestOptionsSchema
    .loose()
    .optional()
    .describe("in a snapshot: the value with which the saved sandbox was started"),
  client_data: z
    .string()
    .optional()
    .describe("in a snapshot: the value with which the saved sandbox was started"),
  egress: storedEgressSchema
    .optional()
    .describe("in a snapshot: the secrets and HTTP rules of the saved sandbox"),
  saved_volumes: savedVolumesSchema
    .optional()
    .describe("in a snapshot: the anonymous volumes that were saved with the sandbox"),
  main_command: mainCommandSchema
    .optional()
    .describe("in a snapshot: the main command that was started in the saved sandbox"),
  cube_network_config: networkConfigSchema.optional(),
  inherited_network: z
    .array(networkConfigSchema)
    .max(MAX_INHERITED_NETWORKS)
    .optional()
    .describe(
      "rule sets inherited from earlier templates; a destination must pass every set, besides " +
        "cube_network_config",
    ),
  hide_localhost: z
    .boolean()
    .optional()
    .describe("the gateway does not reach servers that listen only on the guest's loopback"),
  default_network: z
    .boolean()
    .optional()
    .describe("in a snapshot: the value with which the saved sandbox was started"),
  suspended_network: networkConfigSchema
    .optional()
    .describe(
      "in a snapshot: the saved sandbox's own rules, if that sandbox was cut off from the outside",
    ),
  network_narrowed: z
    .boolean()
    .optional()
    .describe(
      "a token with the role `use` has set cube_network_config, so that role may also change " +
        "it in this sandbox",
    ),
});
export type SandboxRequest = z.infer<typeof sandboxRequestSchema>;
export type ContainerSpec = z.infer<typeof containerSchema>;

/** The fields of a request that say where its template is stored, and for how long. */
export const STORAGE_FIELDS = ["on_demand", "copies", "expire_after_s"] as const;
export const storageRequestSchema = z.object({
  on_demand: createFromImageSchema.shape.on_demand,
  copies: createFromImageSchema.shape.copies,
  expire_after_s: createFromImageSchema.shape.expire_after_s,
});
