/** Schemas of the requests that create templates. Records store these requests. */
import { z } from "zod";
import { containerOverridesSchema, guestStartSchema, httpProbeSchema } from "../guest/container.ts";
import { networkConfigSchema } from "../guest/network-rules.ts";
import { nameSchema } from "./tag.ts";
import { text, shortText, stringMap } from "../base/schema-fields.ts";

export const createFromImageSchema = z.strictObject({
  request_id: shortText.optional(),
  source_image_ref: z.string().trim().min(1, "must not be blank").max(1_024),
  registry_username: shortText.optional(),
  registry_password: text.optional(),
  template_id: shortText
    .optional()
    .describe("accepted and ignored: the template always gets a new id"),
  display_name: nameSchema
    .optional()
    .describe("name that can be used instead of the id; it belongs to the newest successful build"),
  instance_type: shortText.optional(),
  network_type: shortText.optional(),
  cube_network_config: networkConfigSchema.optional(),
  writable_layer_size: z.string().trim().min(1, "must not be blank").max(32),
  exposed_ports: z.array(z.number().int().min(1).max(65_535)).max(64).optional(),
  distribution_scope: z.array(shortText).max(1_000).optional(),
  container_overrides: containerOverridesSchema.optional(),
  labels: stringMap.optional(),
  wait: z.boolean().optional().describe("accepted and ignored: clients poll the job instead"),
  with_cube_ca: z.boolean().optional(),
  enable_ivshmem: z.boolean().optional(),
});
export type CreateFromImageRequest = z.infer<typeof createFromImageSchema>;

const containerSchema = z.looseObject({
  name: shortText.optional(),
  image: z.looseObject({ image: text.optional(), annotations: stringMap.optional() }).optional(),
  command: z.array(text).optional(),
  args: z.array(text).optional(),
  envs: z.array(z.strictObject({ key: z.string(), value: z.string() })).optional(),
  working_dir: text.optional(),
  resources: z.looseObject({ cpu: shortText.optional(), mem: shortText.optional() }).optional(),
  probe: httpProbeSchema.optional(),
  start: guestStartSchema.optional(),
  security_context: z.record(z.string(), z.unknown()).optional(),
  r_limit: z.looseObject({ no_file: z.number().int().positive().optional() }).optional(),
});

/** A sandbox create request, as far as templates need it. Unknown fields are kept. */
export const sandboxRequestSchema = z.looseObject({
  request_id: shortText.optional(),
  template_id: shortText.optional(),
  preferred_node_id: shortText.optional(),
  instance_type: shortText.optional(),
  network_type: shortText.optional(),
  runtime_handler: shortText.optional(),
  namespace: shortText.optional(),
  annotations: stringMap.optional(),
  labels: stringMap.optional(),
  distribution_scope: z.array(shortText).max(1_000).optional(),
  volumes: z.array(z.looseObject({ name: shortText })).optional(),
  containers: z.array(containerSchema.nullable()).optional(),
  cube_network_config: networkConfigSchema.optional(),
});
export type SandboxRequest = z.infer<typeof sandboxRequestSchema>;
export type ContainerSpec = z.infer<typeof containerSchema>;
