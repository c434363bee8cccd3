/**
 * Where an artifact comes from, signed by the node that made it. An artifact without
 * provenance is valid too.
 */
import { z } from "zod";
import { shortTextSchema, textSchema } from "../base/schema-fields.ts";
import { sortKeys } from "./artifact.ts";

/** Prefix of the signed bytes. The same key also signs bundles. */
const SIGNED_PREFIX = "templatecenter provenance 1\0";

/** Keeps unknown fields, because the signature covers them too. */
export const provenanceSchema = z.looseObject({
  image_ref: textSchema.describe(
    "the image's reference as it was given; for a committed sandbox, that of the sandbox's " +
      "template",
  ),
  image_digest: shortTextSchema.describe("blank for a committed sandbox"),
  artifact_digest: shortTextSchema,
  builder: shortTextSchema.describe("program and version"),
  node_id: shortTextSchema,
  built_at: z.string(),
  options: z
    .record(shortTextSchema, shortTextSchema)
    .describe("further settings that affected the artifact's content"),
  packages_digest: shortTextSchema.optional().describe("SHA-256 of the list of packages"),
  key: shortTextSchema.describe("peer id of the signing node, which contains its public key"),
  signature: shortTextSchema.describe("Ed25519, in base64"),
});
export type Provenance = z.infer<typeof provenanceSchema>;

export const PROVENANCE_STATUSES = ["unknown", "member", "foreign", "invalid"] as const;
export type ProvenanceStatus = (typeof PROVENANCE_STATUSES)[number];

/** The bytes that are signed: all fields except the signature, in the order of their names. */
export const provenanceBytes = ({
  signature: _not,
  ...signed
}: Omit<Provenance, "signature"> & { readonly signature?: string }): Uint8Array =>
  new TextEncoder().encode(SIGNED_PREFIX + JSON.stringify(sortKeys(signed)));

/** Fields of an artifact that its provenance must agree with. */
export interface ProvenanceSubject {
  readonly artifact_id: string;
  readonly digest: string;
  readonly source_image_digest: string;
  readonly provenance?: Provenance | undefined;
}

/** Says in which field a provenance is about something else than its artifact. */
export function provenanceMismatch(artifact: ProvenanceSubject): string | undefined {
  const { provenance, digest, source_image_digest: image } = artifact;
  if (provenance === undefined) return undefined;
  if (provenance.artifact_digest !== digest) return `it is about ${provenance.artifact_digest}`;
  if (provenance.image_digest !== image) return `it names image ${provenance.image_digest}`;
  return undefined;
}
