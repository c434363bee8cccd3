/** Texts about nodes. */
import {
  type NodeFact,
  driverAttention,
  nodeCapabilities,
  waitsForKvm,
} from "../../domain/index.ts";
import { sentence } from "./templates.ts";

/** Explains whether a node accepts work. */
export function nodeSentence(node: NodeFact): string {
  if (!node.healthy) return "It does not respond. The details below are from its last report.";
  if (waitsForKvm(node))
    return "Waiting for KVM. It starts and resumes no sandbox, and keeps their memory.";
  const [problem] = driverAttention(node, true);
  if (problem !== undefined) return sentence(problem.why);
  if (node.drained) return "Drained. It accepts no new work and keeps its data.";
  return nodeCapabilities(node).runsGuests
    ? `Healthy. It builds templates and runs sandboxes with the ${node.driver} driver.`
    : `Healthy. It builds and delivers templates, but boots no guests (driver ${node.driver}).`;
}
