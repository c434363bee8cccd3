/** What the daemon has made a template for. */
import { z } from "zod";
import { pickFields } from "../base/fields.ts";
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
      parent: shortTextSchema
        .optional()
        .describe("after `docker commit`: the id of the container's image"),
      derived: z
        .boolean()
        .optional()
        .describe("the daemon has made the image from a booted template, and can make it again"),
    })
    .optional()
    .describe("the image's origin; present if `purpose` is image"),
});
export type TemplatePurpose = z.infer<typeof templatePurposeSchema>;

export const purposeFields = (record: TemplatePurpose): TemplatePurpose =>
  pickFields(record, ["purpose", "image"]);

export const isImage = ({ purpose }: TemplatePurpose): boolean => purpose === "image";

/** Reports whether the daemon has built the template for itself, and builds it again when needed. */
export const isDerived = ({ purpose, image }: TemplatePurpose): boolean =>
  purpose === "empty" || image?.derived === true;
