/** What `doctor` says about members that refuse the guests of projects. */
import { nodeCapabilities } from "../guest/driver/capabilities.ts";
import type { NodeFact } from "../node/node-fact.ts";
import type { Finding } from "./finding.ts";

/** Fails if no node is left for the guests of projects. */
export function restrictionFindings(nodes: readonly NodeFact[]): Finding[] {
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
