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
    unverified: z
      .boolean()
      .optional()
      .describe(
        "the id comes from a saved archive, and is not the digest of the image's configuration",
      ),
  })
  .describe("the id and the layers that docker's clients see for a loaded image");
export type ImageIdentity = z.infer<typeof imageIdentitySchema>;

export const templatePurposeSchema = z.object({
  purpose: shortTextSchema
    .optional()
    .describe(
      "image: the template is listed by /v1/images; empty: the template is the root filesystem " +
        "of the daemon's temporary guests",
    ),
  image: z
    .looseObject({
      key: shortTextSchema
        .optional()
        .describe(
          "hash of the image's reference and settings; present while the image has its " +
            "source's name",
        ),
      digest: shortTextSchema.optional().describe("digest of the image that was converted"),
      verified: z
        .boolean()
        .optional()
        .describe("`digest` was recorded by the conversion, and so matches the converted files"),
      identity: imageIdentitySchema.optional(),
      build_key: shortTextSchema.optional().describe("hash of the build that made the image"),
      derived: z
        .boolean()
        .optional()
        .describe("the daemon has made the image from a booted template, and can make it again"),
    })
    .optional()
    .describe("the image's origin; present if `purpose` is image"),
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

/** Reports whether the daemon has built the template for itself, and builds it again when needed. */
export const isDerived = ({ purpose, image }: TemplatePurpose): boolean =>
  purpose === "empty" || image?.derived === true;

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
