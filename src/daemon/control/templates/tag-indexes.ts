/** Finds the tags that lists show, and those whose templates are all gone. */
import {
  CLUSTER,
  TAGS_BY_TEMPLATE,
  defineIndex,
  isForgotten,
  pickFirst,
  selectIf,
  splitName,
  walkIndex,
  type Catalog,
  type IndexedEntry,
  type TagFilter,
  type TagRecord,
  type TemplateRecord,
} from "../../../domain/index.ts";
import { isPullRecord } from "./image-name-records.ts";
import { listOwnerKeys, listViewerKeys } from "./owner-keys.ts";

const FOLLOWS_TEMPLATES = { follows: { kind: "template", by: TAGS_BY_TEMPLATE } } as const;

const findTemplate = ({ catalog }: IndexedEntry, id: string) =>
  catalog.get(CLUSTER, "template", id)?.value;

export const FORGOTTEN_TAGS = defineIndex(
  "tag",
  (tag, entry) => selectIf(isForgotten(tag, (id) => findTemplate(entry, id) !== undefined)),
  FOLLOWS_TEMPLATES,
);

function listKeys(tag: TagRecord, target: TemplateRecord | undefined): string[] {
  if (target === undefined || isPullRecord(tag)) return [];
  const { project, name } = splitName(tag.name);
  const stems = ["", ...name.matchAll(/[-:]|$/g).map(({ index }) => name.slice(0, index))];
  const owners = [project ?? [], listOwnerKeys(target)].flat();
  return owners.flatMap((owner) => stems.map((stem) => `${owner} ${stem}`));
}

const LISTED_TAGS = defineIndex(
  "tag",
  (tag, entry) => listKeys(tag, findTemplate(entry, tag.template_id)),
  FOLLOWS_TEMPLATES,
);

/** Yields the tags behind the name `after`, by name. */
export function listTags(
  catalog: Catalog,
  { visible_to, stem = "", template_id }: TagFilter,
  after: string | undefined,
): Iterable<TagRecord> {
  const keys = listViewerKeys(visible_to).map((owner) => `${owner} ${stem}`);
  if (template_id !== undefined) {
    const isListed = (tag: TagRecord) =>
      listKeys(tag, catalog.get(CLUSTER, "template", tag.template_id)?.value).some((key) =>
        keys.includes(key),
      );
    return catalog
      .index(TAGS_BY_TEMPLATE)
      .list(template_id)
      .filter((tag) => tag.name > (after ?? "") && isListed(tag))
      .sort((a, b) => (a.name < b.name ? -1 : 1));
  }
  const findAfter = (name: string | undefined) =>
    pickFirst(keys.map((key) => catalog.index(LISTED_TAGS).findAfter(key, name)));
  return walkIndex(findAfter, after).map(({ value }) => value);
}
