/** What `doctor` says about members that cannot serve projects as their records demand. */
import { type Project, isRestricted } from "../access/project.ts";
import { UNENFORCED_REASON, enforcesRestrictions } from "../cluster/releases.ts";
import { nodeCapabilities } from "../guest/driver/capabilities.ts";
import type { NodeFact } from "../node/node-fact.ts";
import type { Finding } from "./finding.ts";

/** Fails if no node is left for the guests of projects. */
function refusalFindings(nodes: readonly NodeFact[]): Finding[] {
  const hasOther = nodes.some(
    (node) => nodeCapabilities(node).runsGuests && node.isolation?.project_refusals === undefined,
  );
  return nodes.flatMap(({ node_id, isolation }) =>
    (isolation?.project_refusals ?? []).map(({ cause, remedy }) => ({
      check: "projects",
      result: hasOther ? "warn" : "fail",
      detail: `node ${node_id} starts and resumes no guests of projects, because ${cause}`,
      fix: `${remedy}; see docs/operate/isolation.md`,
    })),
  );
}

export const restrictionFindings = (
  nodes: readonly NodeFact[],
  projects: readonly Project[],
): Finding[] =>
  projects.length === 0 ? [] : [...refusalFindings(nodes), ...releaseFindings(nodes, projects)];

function releaseFindings(nodes: readonly NodeFact[], projects: readonly Project[]): Finding[] {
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
