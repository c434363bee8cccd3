/** Finds what the daemon may read and call in work for a project. */
import type { Owned, ProjectReach } from "../../../domain/index.ts";
import type { Records } from "./records.ts";

/**
 * Undefined for work without a project. A project whose record has not arrived here reaches
 * nothing, because its network rules are unknown.
 */
export function findReach(
  records: Pick<Records, "get">,
  owner: Owned | undefined,
): ProjectReach | undefined {
  const name = owner?.project;
  if (name === undefined) return undefined;
  return (
    records.get("project", name)?.project ?? { name, network: { allow_internet_access: false } }
  );
}
