/** Looks up objects and names in this node's memory, so that a list needs no request for them. */
import {
  LIMITS,
  type JobInfo,
  type Services,
  type TagRecord,
  type TemplateInfo,
  isAppError,
} from "../../domain/index.ts";
import { findLeader } from "./cluster.ts";
import type { Names } from "./names.ts";
import { templateName } from "./templates.ts";

/** Returns undefined if the object does not exist, or is hidden from the visitor. */
export function unlessRefused<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (isAppError(error)) return undefined;
    throw error;
  }
}

export const findTemplate = ({ templates }: Services, id: string): TemplateInfo | undefined =>
  unlessRefused(() => templates.get(id));

export const findJob = ({ jobs }: Services, id: string): JobInfo | undefined =>
  id === "" ? undefined : unlessRefused(() => jobs.get(id));

export const findTag = ({ tags }: Services, name: string): TagRecord | undefined =>
  unlessRefused(() => tags.get(name));

/** A project's visitors don't see the cluster. */
export const findVisibleLeader = ({ cluster }: Services, template: TemplateInfo) =>
  unlessRefused(() => findLeader(cluster.view(), template));

/** Returns every tag, including names of templates. */
export function allTags(services: Services): TagRecord[] {
  let page = services.tags.list({ limit: LIMITS.pageMax });
  const all = [...page.items];
  while (page.next_token !== undefined) {
    page = services.tags.list({ limit: LIMITS.pageMax, next_token: page.next_token });
    all.push(...page.items);
  }
  return all;
}

/** Returns the name of a template or snapshot, blank if it has none or is gone. */
export const nameOfTemplate =
  (services: Services) =>
  (id: string): string => {
    const found = findTemplate(services, id);
    const template =
      found?.variant_of === undefined ? found : findTemplate(services, found.variant_of);
    return template === undefined || templateName(template) === id ? "" : templateName(template);
  };

/** Returns the current name of the job's template or snapshot, blank if it has none. */
export const nameOfJob =
  (services: Services) =>
  (job: JobInfo): string =>
    nameOfTemplate(services)(job.resource_id) || (job.display_name ?? "");

function findSandboxName({ sandboxes }: Services, id: string): string | undefined {
  const [existing] = sandboxes.listSummaries({ ids: [id] });
  // Only the node that had a deleted sandbox still knows it.
  return (existing ?? unlessRefused(() => sandboxes.get(id, { all: true })))?.name;
}

function remember(findName: (id: string) => string | undefined): (id: string) => string {
  const names = new Map<string, string>();
  return (id) => names.getOrInsertComputed(id, () => id && (findName(id) || id));
}

/** Use the result for one rendering only, because it remembers each name. */
export const createNames = (services: Services): Names => ({
  sandbox: remember((id) => findSandboxName(services, id)),
  template: remember(nameOfTemplate(services)),
});
