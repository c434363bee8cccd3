/** Resolves names of templates, from this node's catalog. */
import {
  TAGS_BY_TEMPLATE,
  AppError,
  CLUSTER,
  ownsName,
  qualifiedName,
  type Catalog,
  type TagRecord,
  type TemplateRecord,
  type NamedTemplate,
} from "../../../domain/index.ts";

export const findTag = (catalog: Catalog, name: string): TagRecord | undefined =>
  catalog.get(CLUSTER, "tag", name)?.value;

/** Returns the template's name, unless the name now belongs to another template. */
export function displayName(
  catalog: Catalog,
  { kind, status, display_name: name = "", template_id: id, project }: TemplateRecord,
): string {
  // A running build has not claimed its name yet.
  if (kind === "snapshot" || name === "" || status === "PENDING") return name;
  return ownsName(findTag(catalog, qualifiedName(project, name)), id) ? name : "";
}

/**
 * Returns the id that a tag points to. @throws AppError template_not_found when that template is
 * gone
 */
export function taggedId(catalog: Catalog, name: string): string | undefined {
  const tag = findTag(catalog, name);
  if (tag === undefined) return undefined;
  const { template_id: id } = tag;
  if (catalog.get(CLUSTER, "template", id)?.value !== undefined) return id;
  throw new AppError("template_not_found", `tag ${name} points to ${id}, which is gone`, {
    meta: {
      tag: name,
      template_id: id,
      hint: "`templatecenter tag rollback` returns the tag to its previous template, and `tag delete` frees the name",
    },
  });
}

/** Returns all names by which a template or snapshot can be started, and its owner. */
export function templateNames(catalog: Catalog, templateId: string): NamedTemplate {
  const template = catalog.get(CLUSTER, "template", templateId)?.value;
  const parent = catalog.get(CLUSTER, "template", template?.variant_of ?? "")?.value;
  if (parent !== undefined) return templateNames(catalog, parent.template_id);
  const name = template === undefined ? "" : displayName(catalog, template);
  const tags = catalog
    .index(TAGS_BY_TEMPLATE)
    .list(templateId)
    .flatMap((tag) => (tag.template_id === templateId ? tag.name : []));
  const { kind = "template", project, shared } = template ?? {};
  const names = [
    ...new Set([templateId, ...(name === "" ? [] : [qualifiedName(project, name)]), ...tags]),
  ];
  return { kind, project, shared, names };
}
