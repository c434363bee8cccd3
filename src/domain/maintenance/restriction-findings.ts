/** What `doctor` says about a member that has gone back to a release without restrictions of projects. */
import { type Project, isRestricted } from "../access/project.ts";
import { UNENFORCED_REASON, enforcesRestrictions } from "../cluster/releases.ts";
import type { NodeFact } from "../node/node-fact.ts";
import type { Finding } from "./finding.ts";

export function restrictionFindings(
  nodes: readonly NodeFact[],
  projects: readonly Project[],
): Finding[] {
  if (!projects.some(isRestricted)) return [];
  return nodes
    .filter((node) => !enforcesRestrictions(node))
    .map(({ node_id }) => ({
      check: "projects",
      result: "fail",
      detail: `node ${node_id} ${UNENFORCED_REASON}`,
      fix: "upgrade that node, or remove it from the cluster",
    }));
}
