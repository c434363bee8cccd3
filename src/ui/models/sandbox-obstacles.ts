/** Finds the reason why a sandbox's terminal or files cannot be opened. */
import {
  type NodeFact,
  type SandboxInfo,
  assertNodeCapability,
  assertRunning,
  errorText,
  resumesOnUse,
} from "../../domain/index.ts";
import { sentence } from "./templates.ts";

/** @param part a tab of the sandbox's page; only `shell` and `files` need its guest */
export function findObstacle(
  part: string,
  box: SandboxInfo,
  nodes: readonly NodeFact[],
): string | undefined {
  if (part !== "shell" && part !== "files") return undefined;
  if (box.unreachable === true) return `Its node ${box.node_id} does not respond.`;
  const isUsable =
    box.status === "PAUSED" ? resumesOnUse(box) : box.status === "STOPPED" && part === "files";
  try {
    assertNodeCapability(
      nodes.find(({ node_id }) => node_id === box.node_id),
      "guestAccess",
    );
    if (!isUsable) assertRunning(box);
    return undefined;
  } catch (error) {
    return sentence(errorText(error));
  }
}
