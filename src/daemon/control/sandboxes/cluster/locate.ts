/** Turns the id or name in a request into a sandbox and its node, or into an error. */
import { AppError, isSandboxId, backoffMs, isAppError } from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import type { Nodes } from "../../records/nodes.ts";
import type { FoundSandbox, SandboxLocation } from "./cluster-find.ts";
import type { SandboxRpc } from "./sandbox-rpc.ts";
import type { Sandboxes } from "../sandboxes.ts";

export interface LocateDeps {
  readonly nodes: Pick<Nodes, "self">;
  readonly sandboxes: Pick<Sandboxes, "find">;
  /** Absent without other nodes. */
  readonly sandboxRpc?: Pick<SandboxRpc, "find" | "findSigner">;
}

const notFound = (reference: string): AppError =>
  new AppError("sandbox_not_found", `sandbox ${JSON.stringify(reference)} not found`);

const onSilentNode = (reference: string, nodeId: string): AppError =>
  new AppError("peer_unreachable", `sandbox ${reference} is on ${nodeId}, which does not respond`, {
    meta: { nodes: [nodeId] },
  });

async function find(deps: LocateDeps, reference: string): Promise<FoundSandbox> {
  if (deps.sandboxRpc !== undefined) return deps.sandboxRpc.find(reference);
  const sandboxId = deps.sandboxes.find(reference)?.sandbox_id;
  if (sandboxId === undefined) return { unanswered: [] };
  return { location: { sandboxId, nodeId: deps.nodes.self, isEnded: false }, unanswered: [] };
}

/** @throws AppError sandbox_not_found, name_ambiguous, peer_unreachable */
export async function locateSandbox(deps: LocateDeps, reference: string): Promise<SandboxLocation> {
  const found = await find(deps, reference);
  if (found.location?.isUnreachable === true) throw onSilentNode(reference, found.location.nodeId);
  if (found.location !== undefined) return found.location;
  const [silent] = found.unanswered;
  throw silent === undefined ? notFound(reference) : onSilentNode(reference, silent.node_id);
}

const RETRY = { attempts: 5, firstMs: 50, maxMs: 400 };

/**
 * In a burst, a busy node may miss the search. It is asked again while it is in reach.
 * @throws AppError as `locateSandbox`
 */
export async function locateOnBusyNodes(
  deps: LocateDeps & NodeDeps<"clock" | "liveness">,
  reference: string,
): Promise<SandboxLocation> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await locateSandbox(deps, reference);
    } catch (error) {
      if (!isAppError(error, "peer_unreachable") || attempt === RETRY.attempts) throw error;
      const { nodes: silent = [] } = error.meta as { nodes?: string[] };
      const { liveness } = deps;
      if (!silent.some((id) => liveness.isUp(id) && !liveness.isLinkBroken(id))) throw error;
      await deps.clock.sleep(backoffMs(RETRY, attempt));
    }
  }
}

/** @throws AppError as `locateSandbox` */
export async function nodeOfSandbox(deps: LocateDeps, sandboxId: string): Promise<string> {
  const { nodeId, isEnded } = await locateSandbox(deps, sandboxId);
  if (isEnded) throw notFound(sandboxId);
  return nodeId;
}

/**
 * Returns the id of a sandbox of the cluster, for a request that may give its name. Returns the
 * text itself when there is none: a repeated request may be about a sandbox that is gone.
 * @throws AppError name_ambiguous
 */
export async function idOfSandbox(deps: LocateDeps, reference: string): Promise<string> {
  if (isSandboxId(reference)) {
    return deps.sandboxes.find(reference)?.sandbox_id ?? reference;
  }
  return (await find(deps, reference)).location?.sandboxId ?? reference;
}
