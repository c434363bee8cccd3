/** Finds out from which image of which source a template was converted. */
import {
  CLUSTER,
  type Catalog,
  type TemplateInfo,
  type TemplateRecord,
  isBuiltinImage,
  isRegistryImage,
  splitLocalImage,
} from "../../../domain/index.ts";

export function splitReference(reference: string) {
  const [, repository = "", tag = "", digest] =
    /^(.*?)(:[^:/@]+)?(?:@(.*))?$/s.exec(reference) ?? [];
  return { repository, tag, digest };
}

/** Undefined unless the image has come from a registry, or is the built-in image. */
export function findRepository(template: TemplateRecord): string | undefined {
  const { image_info = "" } = template;
  if (!template.image?.digest || splitLocalImage(image_info) !== undefined) return undefined;
  return splitReference(image_info).repository;
}

/** Returns the reference by which the image was pulled, unless `rmi` has taken that name away. */
export function findSourceName(template: TemplateRecord): string | undefined {
  const repository = findRepository(template);
  const { key, digest } = template.image ?? {};
  if (repository === undefined || key === undefined) return undefined;
  return repository + (splitReference(template.image_info ?? "").tag || `@${digest ?? ""}`);
}

/** Returns the digest that the conversion itself has stored: of the index, or else of the manifest. */
export const findStoredDigest = ({ variant_source = "", image_info = "" }: TemplateRecord) =>
  splitReference(variant_source).digest ?? splitReference(image_info).digest;

/**
 * Returns the digest of the image whose files the template has. A digest that is not `verified`
 * is only a claim, such as that of an imported bundle, so it counts only if the conversion confirms it.
 */
export function findConvertedDigest(
  catalog: Catalog,
  template: TemplateRecord,
): string | undefined {
  const { digest, verified } = template.image ?? {};
  const { image_info = "", artifact_id = "", job_id = "" } = template;
  const { repository, tag, digest: ofSource } = splitReference(image_info);
  if (!digest || verified === true || !isRegistryImage(repository + tag)) return digest;
  const confirmed = [
    ofSource,
    catalog.get(CLUSTER, "artifact", artifact_id)?.value?.source_image_digest,
    catalog.get(CLUSTER, "job", job_id)?.value?.source_index_digest,
  ];
  return confirmed.includes(digest) ? digest : findStoredDigest(template);
}

/** Returns REPOSITORY@DIGEST for an image of a registry. */
export function findPinnedReference(
  catalog: Catalog,
  template: TemplateRecord,
): string | undefined {
  const repository = findRepository(template);
  const { tag } = splitReference(template.image_info ?? "");
  if (repository === undefined || isBuiltinImage(repository + tag)) return undefined;
  const digest = findConvertedDigest(catalog, template);
  return digest && `${repository}@${digest}`;
}

/** Returns the corrected fields of a view whose record has a digest that nothing confirms. */
export function correctDigest(
  catalog: Catalog,
  template: TemplateRecord,
  { image, warning }: TemplateInfo,
): Partial<TemplateInfo> | undefined {
  const digest = findConvertedDigest(catalog, template);
  if (digest === undefined || digest === image?.digest) return undefined;
  const fields = { image: { ...image, digest } };
  // A bundle lacks the digest of the index, so an import's recorded digest is probably right.
  if (template.imported_at !== undefined) return fields;
  const text = `the image is ${digest}, but was recorded as ${image?.digest ?? ""}: its tag may have moved during the pull`;
  return { ...fields, warning: warning === "" ? text : `${warning}; ${text}` };
}
