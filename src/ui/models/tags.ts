/** Texts about tags. */
import { findRollbackStep, type Services, type TagRecord } from "../../domain/index.ts";
import { findTemplate } from "./lookups.ts";
import { templateName } from "./templates.ts";

export const tagPath = (name: string): string => `/ui/tags/${encodeURIComponent(name)}`;

/** Returns the id of the template to which a rollback would lead. */
export const findRollbackTarget = (tag: TagRecord, services: Services): string | undefined =>
  findRollbackStep(tag, (id) => findTemplate(services, id))?.template_id;

/** Returns the template's name, and its id if that is different. */
export function pointsAt(id: string, services: Services): string {
  const template = findTemplate(services, id);
  if (template === undefined) return `${id}, which was deleted`;
  const name = templateName(template);
  return name === id ? id : `${name} (${id})`;
}
