/**
 * What the daemon has made a template for. Release 0.3.0 keeps this in labels, which are also all
 * that a bundle carries. The labels are therefore still written, and read where the fields lack.
 */
import { z } from "zod";
import { withoutFields, withoutUndefined } from "../base/fields.ts";
import { shortTextSchema } from "../base/schema-fields.ts";

const digestSchema = z.string().regex(/^sha256:[0-9a-f]{64}$/, "must be a SHA-256 digest");

export const imageIdentitySchema = z
  .object({
    id: digestSchema,
    layers: z.array(digestSchema).max(512),
    unverified: z.boolean().optional().describe("the id is not the digest of its configuration"),
  })
  .describe("what docker's clients know a loaded image by");
export type ImageIdentity = z.infer<typeof imageIdentitySchema>;

export const templatePurposeSchema = z.object({
  purpose: shortTextSchema
    .optional()
    .describe("image: an image of /v1/images; empty: the root of the daemon's temporary guests"),
  image: z
    .looseObject({
      key: shortTextSchema
        .optional()
        .describe("hash of its reference and settings, while it has the name of its source"),
      digest: shortTextSchema.optional().describe("of the image that was converted"),
      verified: z.boolean().optional().describe("the conversion itself has recorded the digest"),
      identity: imageIdentitySchema.optional(),
      build_key: shortTextSchema.optional().describe("hash of the build that has made it"),
    })
    .optional()
    .describe("with the purpose image: what it was made from"),
});
export type TemplatePurpose = z.infer<typeof templatePurposeSchema>;

const LABELS = {
  key: "templatecenter.run",
  /** Blank for an image that a build has made. */
  digest: "templatecenter.run.digest",
  empty: "templatecenter.volume-files",
} as const;

interface WithPurpose extends TemplatePurpose {
  readonly labels?: Readonly<Record<string, string>>;
  readonly origin_sandbox_id?: string;
}

export function readPurpose(template: WithPurpose): TemplatePurpose {
  const { purpose, image, labels = {}, origin_sandbox_id = "" } = template;
  const { [LABELS.key]: key, [LABELS.digest]: digest } = labels;
  if (purpose !== undefined) {
    if (image === undefined) return { purpose };
    // A node of 0.3.0 takes an image's name away by removing that one label.
    const hasLostName = digest !== undefined && key === undefined;
    return { purpose, image: hasLostName ? withoutFields(image, "key") : image };
  }
  // Commits may inherit labels.
  if (digest === undefined || origin_sandbox_id !== "") return {};
  if (labels[LABELS.empty] === "true") return { purpose: "empty" };
  return { purpose: "image", image: withoutUndefined({ key, digest: digest || undefined }) };
}

export const isImage = (template: WithPurpose): boolean =>
  readPurpose(template).purpose === "image";

export const toPurposeLabels = ({ purpose, image }: TemplatePurpose): Record<string, string> => ({
  ...(image?.key !== undefined && { [LABELS.key]: image.key }),
  ...(purpose !== undefined && { [LABELS.digest]: image?.digest ?? "" }),
  ...(purpose === "empty" && { [LABELS.empty]: "true" }),
});

/** Returns the changed fields of a converted image that no longer has the name of its source. */
export function withoutSourceName(template: WithPurpose): WithPurpose {
  const { purpose, image = {} } = readPurpose(template);
  const { [LABELS.key]: _key, ...labels } = template.labels ?? {};
  return { purpose, image: withoutFields(image, "key"), labels };
}
