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
      "when to check the image at its source. Default: missing for a registry's image; always " +
        "for a local image, except with the role `use`. An unchanged image keeps its template",
    ),
  identity: imageIdentitySchema.optional(),
  same_as: z
    .string()
    .max(256)
    .optional()
    .describe(
      "template id of one of the project's images; that image is returned without a conversion " +
        "if it can still be started",
    ),
  writable_layer_size: z.string().trim().min(1).max(32).optional().describe("default: 10Gi"),
  cpus: z
    .string()
    .max(32)
    .optional()
    .describe("processors of the sandbox that will be started, such as 2"),
  memory: z
    .string()
    .max(32)
    .optional()
    .describe("memory of the sandbox that will be started, such as 512Mi"),
});
export type ImageTemplateRequest = z.infer<typeof imageTemplateRequestSchema>;

export const imageTemplateSchema = z.object({
  template_id: z.string(),
  job_id: z.string().optional().describe("the job to wait for; absent if the template is ready"),
  is_pulled_again: z
    .boolean()
    .optional()
    .describe("the job pulls an image again that was dropped to free space, or is damaged"),
  has_size: z
    .boolean()
    .optional()
    .describe(
      "the template was made with the requested cpus and memory, because no node can change " +
        "the size at a start. Leave both out of the start request",
    ),
  cpus: z
    .string()
    .optional()
    .describe(
      "the project's default size, to pass in the start request; present if the template's " +
        "size differs",
    ),
  memory: z
    .string()
    .optional()
    .describe(
      "the project's default size, to pass in the start request; present if the template's " +
        "size differs",
    ),
  entrypoint: z.array(z.string()).describe("from the image's configuration"),
  cmd: z.array(z.string()).describe("from the image's configuration"),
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

export const imageInfoSchema = z.object({
  template_id: z.string(),
  names: z.array(z.string()).describe("the image's names, as normalised references"),
  source: z.string().optional().describe("REPOSITORY@DIGEST, if the image came from a registry"),
  identity: imageIdentitySchema.optional(),
  parent: z.string().optional().describe("after `docker commit`: the id of the container's image"),
  is_booted: z
    .boolean()
    .optional()
    .describe(
      "the template was saved with its command running. For containers, get a template from " +
        "POST /v1/images/template",
    ),
  rootfs_digest: z.string().optional().describe("digest of the image's root filesystem"),
  created_at: z.string(),
  size_bytes: z.number().describe("size of the image's files"),
  parts: artifactRecordSchema.shape.parts,
  config: imageConfigSchema.describe(
    "the image's configuration; without environment variables if the caller may not run the image",
  ),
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
    .describe("id of the deleted template; absent if the image still has other names or sandboxes"),
});
export type RemovedImage = z.infer<typeof removedImageSchema>;
