/** Deletes a project once it owns nothing. Nothing of a customer's is deleted along with it. */
import {
  defineIndex,
  timestampNow,
  TOKENS_BY_EXPIRY,
  NETWORKS_BY_PROJECT,
  SECRETS_BY_PROJECT,
  WEBHOOKS_BY_PROJECT,
  assertOwnsNothing,
  type Services,
  splitName,
  toAuthorityId,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

export interface ProjectDeletionDeps extends NodeDeps<"clock" | "records"> {
  readonly services: Pick<Services, "projects" | "sandboxes" | "templates" | "volumes">;
}

const TAGS_BY_PROJECT = defineIndex("tag", ({ name }) => [splitName(name).project ?? []].flat());

/** Names the kinds of objects that the project has. The lists include nodes that are down. */
export async function listOwned(
  { clock, records, services }: ProjectDeletionDeps,
  project: string,
): Promise<string[]> {
  const [sandboxes, volumes] = await Promise.all([
    services.sandboxes.list({ cluster: true, project, limit: 1 }),
    services.volumes.list(project),
  ]);
  const has = (kind: "template" | "snapshot"): boolean =>
    services.templates.list({ project, kind, limit: 1 }).items.length > 0;
  const found = {
    "active tokens": records.index(TOKENS_BY_EXPIRY).count(project, timestampNow(clock)) > 0,
    sandboxes: sandboxes.items.length > 0,
    volumes: volumes.items.length > 0,
    networks: records.index(NETWORKS_BY_PROJECT).count(project) > 0,
    secrets: records.index(SECRETS_BY_PROJECT).count(project) > 0,
    templates: has("template"),
    snapshots: has("snapshot"),
    webhooks: records.index(WEBHOOKS_BY_PROJECT).count(project) > 0,
  };
  return Object.entries(found).flatMap(([kind, exists]) => (exists ? [kind] : []));
}

/**
 * The record stays without the project, so that its name is never given out again: a new customer
 * would read the old one's jobs, usage and logs of deleted sandboxes.
 * @throws AppError project_not_found, project_in_use, no_quorum
 */
export async function deleteProject(deps: ProjectDeletionDeps, name: string): Promise<void> {
  const { records, services } = deps;
  services.projects.get(name);
  assertOwnsNothing(name, await listOwned(deps, name));
  for (const tag of records.index(TAGS_BY_PROJECT).list(name)) {
    await records.update("tag", tag.name, (current) => current && null);
  }
  if (records.get("authority", toAuthorityId(name)))
    await records.update("authority", toAuthorityId(name), () => null);
  await records.update("project", name, (record) => record?.project && {});
}
