/** Looks up names in this node's memory, so that a list needs no request for them. */
import { type Services, type TemplateInfo, isAppError } from "../../domain/index.ts";
import type { Names } from "../models/names.ts";
import { templateName } from "../models/templates.ts";

/** Returns the template, or undefined if it does not exist. */
export function findTemplate(services: Services, id: string): TemplateInfo | undefined {
  try {
    return services.templates.get(id);
  } catch (error) {
    if (isAppError(error)) return undefined;
    throw error;
  }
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

function findSandboxName({ sandboxes }: Services, id: string): string | undefined {
  const [existing] = sandboxes.listSummaries({ ids: [id] });
  if (existing !== undefined) return existing.name;
  try {
    // Only the node that had a deleted sandbox still knows it.
    return sandboxes.get(id, { all: true }).name;
  } catch (error) {
    if (isAppError(error)) return undefined;
    throw error;
  }
}

function remember(findName: (id: string) => string | undefined): (id: string) => string {
  const names = new Map<string, string>();
  return (id) => {
    const name = names.get(id) ?? (id && (findName(id) || id));
    names.set(id, name);
    return name;
  };
}

/** Use the result for one rendering only, because it remembers each name. */
export const createNames = (services: Services): Names => ({
  sandbox: remember((id) => findSandboxName(services, id)),
  template: remember(nameOfTemplate(services)),
});
