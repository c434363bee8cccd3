/** Keys by which an index finds the templates that a caller may see. */
import { isShared, type TemplateRecord } from "../../../domain/index.ts";

/** No project can have these names. */
const [EVERY_OWNER, SHARED] = ["*", "+"];

export const listOwnerKeys = (
  template: Pick<TemplateRecord, "kind" | "project" | "shared">,
): string[] => [EVERY_OWNER, template.project ?? [], isShared(template) ? SHARED : []].flat();

/** @param project that of the caller; the operator sees everything */
export const listViewerKeys = (project: string | undefined): string[] =>
  project === undefined ? [EVERY_OWNER] : [project, SHARED];
