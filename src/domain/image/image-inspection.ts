/** The configuration of an image, for clients that translate Dockerfiles. */
import { z } from "zod";
import { networkConfigSchema } from "../base/network-schema.ts";
import { platformSchema, shortTextSchema } from "../base/schema-fields.ts";
import { healthCheckSchema } from "../guest/commands/health-check.ts";
import { MAX_HTTP_RULES, httpRuleSchema } from "../guest/egress/http-rule.ts";

export const pullRulesSchema = z
  .strictObject({
    allow_out: networkConfigSchema.shape.allow_out.describe(
      "addresses, networks and domains that may be reached; everything else is denied",
    ),
    http: z
      .array(httpRuleSchema.omit({ name: true, headers: true, hidden_values: true }))
      .max(MAX_HTTP_RULES)
      .optional(),
  })
  .describe(
    "for an image that somebody else has named, such as an agent: rules, written like a " +
      "sandbox's, that each request to a registry must pass. The node's denials for guests " +
      "then apply too",
  );
export type PullRules = z.infer<typeof pullRulesSchema>;

export const inspectImageSchema = z.strictObject({
  image: z
    .string()
    .trim()
    .min(1)
    .max(1_024)
    .describe("an image reference; docker-archive:@SHA256 names an upload"),
  platform: platformSchema.describe(
    "such as linux/arm64; default: the first of the nodes' architectures that the image has",
  ),
  registry_username: shortTextSchema.optional(),
  registry_password: z.string().max(4_096).optional(),
  pull_rules: pullRulesSchema.optional(),
});
export type InspectImageRequest = z.infer<typeof inspectImageSchema>;

const texts = z.array(z.string());

/** Settings that few images have. */
export const imageExtrasSchema = z.object({
  health_check: healthCheckSchema.optional(),
  stop_signal: z.string().max(32).optional(),
  volumes: texts.optional(),
  shell: texts.optional(),
  on_build: texts.optional(),
});
export type ImageExtras = z.infer<typeof imageExtrasSchema>;

export const imageInspectionSchema = z.object({
  reference: z.string().describe("the image's reference, normalised"),
  digest: z
    .string()
    .describe(
      "digest of the manifest or index that the reference names; pass it in `image_digests` of " +
        "a build",
    ),
  template_id: z
    .string()
    .optional()
    .describe("with as_parent: the id of the cluster's own image or template that has the name"),
  architecture: z.string().optional(),
  env: texts,
  user: z.string(),
  working_dir: z.string(),
  entrypoint: texts,
  cmd: texts,
  exposed_ports: texts.optional().describe("as in the image: `80/tcp`"),
  shell: texts.describe("value of the image's `SHELL`; empty if the image has none"),
  on_build: texts.describe("the image's `ONBUILD` instructions"),
});
export type ImageInspection = z.infer<typeof imageInspectionSchema>;
