/** Deletes a project once it owns nothing. Nothing of a customer's is deleted along with it. */
import { AppError, type Services, splitName, toAuthorityId } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

export interface ProjectDeletionDeps extends NodeDeps<"records"> {
  readonly services: Pick<
    Services,
    "accessTokens" | "projects" | "sandboxes" | "templates" | "volumes"
  >;
}

/** Names the kinds of objects that the project has. The lists include nodes that are down. */
async function listOwned({ records, services }: ProjectDeletionDeps, project: string) {
  const [sandboxes, volumes] = await Promise.all([
    services.sandboxes.list({ cluster: true, project, limit: 1 }),
    services.volumes.list(),
  ]);
  const has = (kind: "template" | "snapshot"): boolean =>
    services.templates.list({ project, kind, limit: 1 }).items.length > 0;
  const tokens = services.accessTokens.list().items.filter(({ state }) => state === "active");
  const found = {
    "active tokens": tokens.some((token) => token.project === project),
    sandboxes: sandboxes.items.length > 0,
    volumes: volumes.items.some((volume) => volume.project === project),
    networks: [...records.list("network")].some((network) => network.project === project),
    secrets: [...records.list("secret")].some((secret) => secret.project === project),
    templates: has("template"),
    snapshots: has("snapshot"),
    webhooks: [...records.list("webhook")].some((webhook) => webhook.project === project),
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
  const owned = await listOwned(deps, name);
  if (owned.length > 0) {
    const text = `project ${name} still has ${owned.join(", ")}: revoke or delete them first`;
    throw new AppError("project_in_use", text);
  }
  for (const tag of [...records.list("tag")]) {
    if (splitName(tag.name).project !== name) continue;
    await records.update("tag", tag.name, (current) => current && null);
  }
  if (records.get("authority", toAuthorityId(name)))
    await records.update("authority", toAuthorityId(name), () => null);
  await records.update("project", name, (record) => record?.project && {});
}
