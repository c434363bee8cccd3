/** Finds the tags that would go with a template. */
import {
  TAGS_BY_TEMPLATE,
  findLosses,
  type Loss,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { Records } from "../records/records.ts";

/** @param named the qualified tags and names of images that the user gives up */
export const listLostTags = (
  records: Pick<Records, "index">,
  template: TemplateRecord | undefined,
  named: readonly string[] = [],
): Loss[] =>
  template === undefined
    ? []
    : findLosses({
        of: "template",
        template,
        artifact: undefined,
        tags: records.index(TAGS_BY_TEMPLATE).list(template.template_id),
        named,
      }).filter(({ kind }) => kind === "tag");
