/**
 * Templates for `templatecenter run`: one for each image and project. Their sandboxes idle until a
 * client starts a main command, so that all commands share one template.
 */
import { z } from "zod";
import { inspectImageSchema } from "../image/image-inspection.ts";
import { artifactRecordSchema, imageConfigSchema } from "../records/artifact-schema.ts";
import { imageIdentitySchema } from "../records/template-purpose.ts";

export const imageTemplateRequestSchema = inspectImageSchema.extend({
  pull: z
    .enum(["missing", "always", "never"])
    .optional()
    .describe(
      "when to look the image up at its source. Default: missing for images of a registry, " +
        "always for local ones, except with the role use. An unchanged image keeps its template",
    ),
  identity: imageIdentitySchema.optional(),
  same_as: z
    .string()
    .max(256)
    .optional()
    .describe("an image of the project that is the result, if it can still be started"),
  writable_layer_size: z.string().trim().min(1).max(32).optional().describe("default: 10Gi"),
  cpus: z.string().max(32).optional().describe("of the sandbox that is to start, such as 2"),
  memory: z.string().max(32).optional().describe("of the sandbox that is to start, such as 512Mi"),
});
export type ImageTemplateRequest = z.infer<typeof imageTemplateRequestSchema>;

export const imageTemplateSchema = z.object({
  template_id: z.string(),
  job_id: z.string().optional().describe("the job to wait for; absent if the template is ready"),
  is_pulled_again: z
    .boolean()
    .optional()
    .describe("the job brings back an image that was dropped or is damaged"),
  has_size: z
    .boolean()
    .optional()
    .describe("no node can choose a size at the start, so the template has cpus and memory"),
  cpus: z.string().optional().describe("the project's default, if the template has another"),
  memory: z.string().optional().describe("the project's default, if the template has another"),
  entrypoint: z.array(z.string()).describe("of the image"),
  cmd: z.array(z.string()).describe("of the image"),
  exposed_ports: z.array(z.number()).describe("TCP ports that the image declares"),
});
export type ImageTemplate = z.infer<typeof imageTemplateSchema>;

/** Reads the TCP ports of an image's configuration, which has `80/tcp`, `53/udp` or `80`. */
export const tcpPorts = (exposed: readonly string[] = []): number[] =>
  exposed
    .flatMap((text) => /^(\d+)(?:\/tcp)?$/i.exec(text)?.[1] ?? [])
    .map(Number)
    .filter((port) => port >= 1 && port <= 65_535)
    .sort((a, b) => a - b);

/** A label of the template, because a label of the image would pass to the images built on it. */
export const PARENT_IMAGE_LABEL = "templatecenter.parent-image";

export const imageInfoSchema = z.object({
  template_id: z.string(),
  names: z.array(z.string()).describe("normalised references that mean it"),
  source: z.string().optional().describe("REPOSITORY@DIGEST, if it has come from a registry"),
  identity: imageIdentitySchema.optional(),
  parent: z.string().optional().describe("after `docker commit`: the id of the container's image"),
  is_booted: z
    .boolean()
    .optional()
    .describe("its command already runs: POST /v1/images/template gives a template for containers"),
  rootfs_digest: z.string().optional().describe("of its file system"),
  created_at: z.string(),
  size_bytes: z.number().describe("of its files"),
  parts: artifactRecordSchema.shape.parts,
  config: imageConfigSchema.describe("without variables if the caller may not run it"),
});
export type ImageInfo = z.infer<typeof imageInfoSchema>;

export interface RemoveImageOptions {
  /** Removes the names even of an image that has sandboxes. */
  readonly force?: boolean;
  /** An id may stand for several names. Default: `force`. */
  readonly all_names?: boolean;
}

export const removedImageSchema = z.object({
  untagged: z.array(z.string()),
  deleted: z
    .string()
    .optional()
    .describe("the template; absent if it has other names, or sandboxes"),
});
export type RemovedImage = z.infer<typeof removedImageSchema>;
