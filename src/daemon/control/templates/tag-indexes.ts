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

const LISTED_TAGS = defineIndex(
  "tag",
  (tag, entry) => {
    const target = findTemplate(entry, tag.template_id);
    if (target === undefined || isPullRecord(tag)) return [];
    const { project, name } = splitName(tag.name);
    const stems = ["", ...name.matchAll(/[-:]|$/g).map(({ index }) => name.slice(0, index))];
    const owners = [project ?? [], listOwnerKeys(target)].flat();
    return owners.flatMap((owner) => stems.map((stem) => `${owner} ${stem}`));
  },
  FOLLOWS_TEMPLATES,
);

/** Yields the tags behind the name `after`, by name. */
export function listTags(
  catalog: Catalog,
  { visible_to, stem = "" }: TagFilter,
  after: string | undefined,
): Iterable<TagRecord> {
  const keys = listViewerKeys(visible_to).map((owner) => `${owner} ${stem}`);
  const findAfter = (name: string | undefined) =>
    pickFirst(keys.map((key) => catalog.index(LISTED_TAGS).findAfter(key, name)));
  return walkIndex(findAfter, after).map(({ value }) => value);
}
