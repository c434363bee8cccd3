/**
 * Names as E2B's clients write them: `name`, `name:tag` or `team/name:tag`. Each is a tag of the
 * cluster with that very name, unless it begins like an id.
 */
import {
  AppError,
  isAppError,
  tagNameSchema,
  type Services,
  type TagRecord,
  type TemplateInfo,
  toPlainDetail,
} from "../../../domain/index.ts";
import { notOffered } from "./body.ts";

/** Tag of what was named without one. */
export const DEFAULT_TAG = "default";
/** Has the name under which E2B's builder made a template. */
export const NAME_LABEL = "e2b.name";

export interface Name {
  readonly name: string;
  readonly tag: string;
}

/** Leaves out the team. */
export function parseName(text: string): Name {
  const [name = "", ...tags] = (text.trim().split("/").at(-1) ?? "").split(":");
  return { name, tag: tags.length === 0 ? DEFAULT_TAG : tags.join(":") };
}

export const formatName = ({ name, tag }: Name): string =>
  tag === DEFAULT_TAG ? name : `${name}:${tag}`;

/**
 * Like E2B, this ignores the case of templates' names. No tag may begin like an id, so `tpl-web` is
 * stored as `tpl.web`, which E2B would not accept as a name.
 */
export const toTagName = (name: Name): string =>
  formatName(name)
    .toLowerCase()
    .replace(/^(tpl|snap)-/, "$1.");

/** The stored form of a name without a tag. */
export const toBareTagName = (name: string): string => toTagName({ name, tag: DEFAULT_TAG });

/** @throws AppError invalid_request naming the field */
export function toValidTagName(name: Name, field: string): string {
  const { error, data } = tagNameSchema.safeParse(toTagName(name));
  if (data !== undefined) return data;
  throw notOffered(
    field,
    `gives ${JSON.stringify(formatName(name))}, which ${toPlainDetail(error.issues[0]?.message ?? "is no name")}`,
  );
}

/** The form that is valid as a display name, under which E2B's clients find a template too. */
export const toDashedName = ({ name, tag }: Name): string =>
  (tag === DEFAULT_TAG ? name : `${name}-${tag}`).toLowerCase().replaceAll(/[^a-z0-9-]+/g, "-");

type Names = Pick<Services, "tags" | "templates">;

export function findExisting({ templates }: Names, idOrName: string): TemplateInfo | undefined {
  try {
    return idOrName === "" ? undefined : templates.get(idOrName);
  } catch (error) {
    if (isAppError(error, "template_not_found")) return undefined;
    throw error;
  }
}

/** Ids are looked up first, so such a name would never be found. @throws AppError name_taken */
export function assertNotAnId(services: Names, name: string): void {
  const id = name.toLowerCase();
  if (findExisting(services, id)?.template_id !== id) return;
  throw new AppError("name_taken", `${id} is the id of a template: choose another name`);
}

export function findStoredTag({ tags }: Names, name: string): TagRecord | undefined {
  try {
    return tags.get(name);
  } catch (error) {
    if (isAppError(error, "tag_not_found")) return undefined;
    throw error;
  }
}

/**
 * Removes the last changes of a dashed tag if builds of exactly that name have made them: a build
 * of `shop-api` does not change what `shop:api` means.
 */
export function withoutExactBuilds(services: Names, tag: TagRecord): TagRecord | undefined {
  const last = tag.history.findLastIndex(
    ({ template_id }) => findExisting(services, template_id)?.labels?.[NAME_LABEL] !== tag.name,
  );
  const template_id = tag.history[last]?.template_id;
  if (template_id === undefined) return undefined;
  return { ...tag, template_id, history: tag.history.slice(0, last + 1) };
}

/** Finds `web:stable` as `web-stable`, and `my_tool` as `my-tool`. */
export function findByDashedName(services: Names, name: Name): TemplateInfo | undefined {
  const dashed = toDashedName(name);
  const tag = findStoredTag(services, dashed);
  // A template can have a display name without a tag.
  const id = tag === undefined ? dashed : withoutExactBuilds(services, tag)?.template_id;
  return findExisting(services, id ?? "");
}

/** The name, without a tag, that means this template now. Blank if there is none. */
export function currentName(services: Names, template: TemplateInfo): string {
  const { display_name, template_id, labels } = template;
  const built = labels?.[NAME_LABEL];
  if (display_name !== "" || built === undefined) return display_name;
  return findStoredTag(services, toBareTagName(built))?.template_id === template_id ? built : "";
}
