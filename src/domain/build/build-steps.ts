/**
 * Requests to make a template from steps: an image or a template to begin with, and what is done in
 * it. Dockerfiles and builders of clients are translated into this one form.
 */
import { z } from "zod";
import { LIMITS } from "../base/limits.ts";
import { platformSchema, shortTextSchema } from "../base/schema-fields.ts";
import { egressRulesSchema, secretUsesSchema } from "../guest/egress/egress.ts";
import { guestOptionsSchema } from "../guest/agent/guest-options.ts";
import { healthCheckSchema } from "../guest/commands/health-check.ts";
import { imageExtrasSchema } from "../image/image-inspection.ts";
import { OCTAL_MODE } from "./file-mode.ts";
import { httpProbeSchema } from "../guest/commands/container.ts";
import { storageRequestSchema } from "../records/request-schema.ts";
import { nameSchema } from "../records/tag.ts";
import { networkChangeSchema, networkConfigSchema } from "../base/network-schema.ts";
import { longLabelsSchema } from "../base/labels.ts";
import { BUILD_LIMITS } from "../base/input-limits.ts";

/** A script of a here-document may be long. Its bytes are counted when it runs. */
const scriptText = z.string().max(LIMITS.argumentBytes);
const commandText = z.string().max(65_536);
const pathText = z.string().min(1).max(4_096);

const common = {
  /**
   * The step's location in its author's own file, such as `Dockerfile:12`. Errors begin with it.
   */
  at: z.string().max(1_024).optional(),
  /** Runs this step and all later steps again, even if their results are cached. */
  force: z.boolean().optional(),
  /** Belongs together with the next step: no result is cached between them. */
  partial: z.boolean().optional(),
};

/** The hex SHA-256 of a tar archive that was uploaded before. */
export const uploadHash = z.string().regex(/^[0-9a-f]{64}$/, "must be 64 hexadecimal digits");

/**
 * `$NAME` and `${NAME}` stand for variables of the steps before, of the image, and of `arguments`
 * steps, also as `${NAME:-default}` and `${NAME:+instead}`. A backslash keeps a dollar sign. Only
 * the argv (`words`) and the input of `run` are passed on as they are. See `expandVariables`.
 */
export const buildStepSchema = z.discriminatedUnion("type", [
  z.strictObject({
    ...common,
    type: z.literal("run"),
    words: z
      .array(scriptText)
      .min(1)
      .max(256)
      .describe("program and arguments, without expansion of variables"),
    user: shortTextSchema
      .optional()
      .describe("runs the program as this user instead of the stage's user"),
    input: z.string().optional().describe("standard input of the program"),
    secrets: secretUsesSchema.optional().describe("secrets whose placeholders the program gets"),
  }),
  z.strictObject({
    ...common,
    type: z.literal("env"),
    values: z.array(z.tuple([shortTextSchema.min(1), scriptText])).min(1),
  }),
  z.strictObject({
    ...common,
    type: z.literal("arguments"),
    values: z.array(z.tuple([shortTextSchema.min(1), scriptText])).min(1),
  }),
  z.strictObject({ ...common, type: z.literal("workdir"), path: pathText }),
  z.strictObject({
    ...common,
    type: z.literal("user"),
    name: shortTextSchema.min(1),
    create: z
      .boolean()
      .optional()
      .describe("creates the user if missing, with a home folder and full sudo rights"),
  }),
  z.strictObject({
    ...common,
    type: z.literal("copy"),
    /** Exactly one of `upload` and `stage`. */
    upload: uploadHash.optional(),
    stage: shortTextSchema.optional().describe("name or number of an earlier stage"),
    sources: z
      .array(pathText)
      .min(1)
      .max(1_000)
      .describe(
        "paths in the archive or stage; a folder stands for its content. `*`, `?` and `[…]` " +
          "are wildcards",
      ),
    to: pathText.describe(
      "the destination. It is treated as a folder if it ends with a slash, if it is an " +
        "existing folder, or if there are several sources",
    ),
    owner: shortTextSchema.optional().describe("user or user:group; the stage's user by default"),
    keep_owner: z
      .boolean()
      .optional()
      .describe("without `owner`: files keep the owners that they have in the archive or stage"),
    exclude: z
      .array(pathText)
      .max(1_000)
      .optional()
      .describe("paths to leave out, relative to each source, as in .dockerignore"),
    mode: z.string().regex(OCTAL_MODE, "must be octal, such as 755").optional(),
    chmod: shortTextSchema
      .optional()
      .describe("instead of `mode`: a change in chmod's symbolic notation, such as `u=rwX,go=rX`"),
    parents: z
      .boolean()
      .optional()
      .describe(
        "with `stage`: also copies each source's parent folders, beginning after `/./` if the " +
          "path has that; `**` matches any folders",
      ),
    times: uploadHash
      .optional()
      .describe(
        "with `upload`: a second upload that has each entry's modification time in seconds, as " +
          "an 8-byte big-endian float. The times do not affect the build cache",
      ),
  }),
]);
export type BuildStep = z.infer<typeof buildStepSchema>;
export type CopyStep = Extract<BuildStep, { type: "copy" }>;

const stageSchema = z.strictObject({
  name: shortTextSchema.optional(),
  /** Exactly one of the three. An empty root is the image `scratch`. */
  image: z.string().trim().min(1).max(1_024).optional(),
  template: shortTextSchema.optional(),
  stage: shortTextSchema.optional().describe("name or number of an earlier stage"),
  at: z.string().max(1_024).optional(),
  steps: z.array(buildStepSchema).max(BUILD_LIMITS.stepsPerStage),
});
export type BuildStage = z.infer<typeof stageSchema>;

/** Changes to the last stage's image configuration, as an image from its Dockerfile would have. */
const imageChangesSchema = z.strictObject({
  ...imageExtrasSchema.shape,
  health_check: healthCheckSchema
    .nullish()
    .describe("null removes the parent image's health check"),
  entrypoint: z.array(commandText).optional(),
  cmd: z.array(commandText).optional(),
  exposed_ports: z.array(z.number().int().min(1).max(65_535)).optional(),
  labels: longLabelsSchema.optional(),
});

export const buildTemplateSchema = z.strictObject({
  request_id: shortTextSchema.optional(),
  display_name: nameSchema.optional(),
  tags: z
    .array(shortTextSchema)
    .max(32)
    .optional()
    .describe("tags that move to the template when it is READY"),
  labels: z.record(shortTextSchema, z.string().max(4_096)).optional(),
  stages: z.array(stageSchema).min(1).max(BUILD_LIMITS.stages),
  image_digests: z
    .record(
      z.string().regex(/^\S+$/, "must be an image"),
      z.string().regex(/^sha256:[0-9a-f]{64}$/, "must be a SHA-256 digest"),
    )
    .optional()
    .describe(
      "maps a stage's `image` to the digest that is pulled for it, wherever its tag points",
    ),
  image_changes: imageChangesSchema
    .extend({ exposed_udp_ports: imageChangesSchema.shape.exposed_ports })
    .optional(),
  platform: platformSchema.describe(
    "builds only this architecture and those in `variants`; default: the architectures of " +
      "the nodes",
  ),
  variants: z
    .partialRecord(
      z.enum(["amd64", "arm64"]),
      z.strictObject({
        stages: z.array(stageSchema).min(1).max(BUILD_LIMITS.stages),
        image_changes: imageChangesSchema.optional(),
      }),
    )
    .optional()
    .describe("with platform: the steps for other architectures"),
  /**
   * A program that runs beside an idle main process, as the stage's last user: the sandbox keeps
   * running when the program exits. If absent, the image's own command is the sandbox's main
   * process.
   */
  start: z
    .strictObject({
      command: scriptText.optional(),
      ready: scriptText
        .optional()
        .describe(
          "command that runs every 2 seconds until it exits with 0; then the guest is saved",
        ),
    })
    .optional(),
  probe: z
    .strictObject({
      port: z.number().int().min(1).max(65_535),
      path: pathText.optional(),
      timeout_ms: httpProbeSchema.shape.timeout_ms.unwrap().optional(),
      failure_threshold: httpProbeSchema.shape.failure_threshold.unwrap().optional(),
    })
    .optional()
    .describe(
      "HTTP check that must succeed before the guest is saved; without `path`, any response is " +
        "enough",
    ),
  force: z.boolean().optional().describe("runs every step again, without the cache"),
  as_image: z
    .boolean()
    .optional()
    .describe(
      "makes an image that /v1/images lists. Its sandboxes start without a command, it is " +
        "stored on demand, and it expires if it has no name. Repeating an unchanged build that " +
        "is based on templates returns a finished job with the same template",
    ),
  parent_image: shortTextSchema
    .optional()
    .describe(
      "with as_image: marks the image as the commit of a container, and has the id of that " +
        "container's image",
    ),
  registry_username: shortTextSchema
    .optional()
    .describe("login for the registry of the first image; other registries do not get it"),
  registry_password: z.string().max(4_096).optional(),
  writable_layer_size: z.string().trim().min(1).max(32).optional().describe("10Gi by default"),
  cpu: shortTextSchema
    .optional()
    .describe("processors of the build and of the template's sandboxes; default: 2000m"),
  memory: shortTextSchema
    .optional()
    .describe("memory of the build and of the template's sandboxes; default: 2000Mi"),
  exposed_ports: z.array(z.number().int().min(1).max(65_535)).max(64).optional(),
  cube_network_config: networkChangeSchema
    .optional()
    .describe("network rules of the template's sandboxes, besides those of a parent template"),
  step_network: networkConfigSchema.optional().describe("network rules of the steps"),
  step_rules: egressRulesSchema.shape.rules.describe("HTTP rules of the steps"),
  step_hosts: guestOptionsSchema.shape.hosts.describe("added to /etc/hosts while the steps run"),
  step_ulimits: guestOptionsSchema.shape.ulimits.describe(
    "resource limits of the steps' commands; -1: no limit",
  ),
  distribution_scope: z.array(shortTextSchema).max(1_000).optional(),
  ...storageRequestSchema.shape,
  on_demand: storageRequestSchema.shape.on_demand.describe(
    "only some nodes store the image, and they add only the chunks that the steps have " +
      "changed; default: the setting on_demand_builds of the node that gets the request",
  ),
});
export type BuildTemplateRequest = z.infer<typeof buildTemplateSchema>;
