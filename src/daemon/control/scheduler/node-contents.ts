/** Finds out what is on a node: from the node if it responds, otherwise from the inventory. */
import { z } from "zod";
import {
  AppError,
  nodeContentsSchema,
  type NodeContents,
  type SandboxInfo,
  startsOnDemand,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Inventory } from "../inventory/inventory.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../rpc/rpc.ts";
import type { AdmittedWork } from "./admitted-work.ts";

export const contentsProtocol = defineProtocol({
  id: "contents",
  subject: "a request for a node's contents",
  methods: { list: { request: z.object({}), response: nodeContentsSchema } },
});

export interface ContentsDeps extends NodeDeps<
  "catalog" | "records" | "transport" | "members" | "nodes"
> {
  readonly inventory: Pick<Inventory, "sandboxes" | "volumes" | "isStarted" | "saved">;
  readonly listLocal: () => readonly SandboxInfo[];
  readonly evacuation: () => NodeContents["evacuation"];
  readonly leaving: () => NodeContents["leaving"];
  readonly starts: Pick<AdmittedWork, "pending">;
}

/** @throws AppError node_not_found */
export type ReadContents = (nodeId: string) => Promise<NodeContents>;

const oldestFirst = (a: { created_at: string }, b: { created_at: string }): number =>
  a.created_at < b.created_at ? -1 : 1;

/** Nothing is lost with a temporary guest, so it delays neither a drain nor a node's removal. */
const isLasting = ({ purpose }: Pick<SandboxInfo, "purpose">): boolean => purpose === undefined;

/** Counts the on-demand templates whose only copy another node is going to take from this node. */
function countHandovers({ catalog, records, nodes }: ContentsDeps): number {
  const others = nodes.all().filter((node) => node.healthy && !node.drained);
  let count = 0;
  for (const template of records.list("template")) {
    if (template.on_demand !== true || template.image_dropped === true) continue;
    const holds = (nodeId: string) =>
      catalog.get(nodeId, "holding", template.artifact_id ?? "")?.value?.complete === true;
    if (!holds(nodes.self) || others.some(({ node_id }) => holds(node_id))) continue;
    if (others.some((node) => startsOnDemand(template, node))) count++;
  }
  return count;
}

export function createReadContents(deps: ContentsDeps): ReadContents {
  const { members, nodes, inventory, starts } = deps;
  const client = createRpcClient(deps, contentsProtocol);

  const lastKnown = (node_id: string): NodeContents => ({
    node_id,
    drained: members.isDrained(node_id),
    responds: false,
    pending: 0,
    sandboxes: inventory.saved.markCopied(node_id, inventory.sandboxes(node_id).filter(isLasting)),
    volumes: inventory.saved.markCopied(node_id, inventory.volumes(node_id)),
  });

  /** Reads everything in one turn, so that a start is either pending or listed. */
  const own = async (): Promise<NodeContents> => {
    if (!inventory.isStarted) {
      throw new AppError("catalog_unavailable", `${members.self} has not found its sandboxes yet`);
    }
    const sandboxes = deps.listLocal().filter(isLasting);
    const handovers = members.isDrained(members.self) ? countHandovers(deps) : 0;
    const pending = starts.pending + handovers;
    const work = { pending, evacuation: deps.evacuation(), leaving: deps.leaving() };
    const contents = { ...lastKnown(members.self), responds: true, ...work, sandboxes };
    // A drain arrives unflushed. A node that confirms it must still know it after a power cut.
    if (contents.drained) await deps.catalog.merge([]).catch(() => (contents.drained = false));
    return nodeContentsSchema.parse(contents);
  };
  serveRpc(deps.transport, contentsProtocol, { list: own });

  const read = async (nodeId: string): Promise<NodeContents> => {
    if (nodeId === members.self) return own();
    if (!members.has(nodeId)) throw new AppError("node_not_found", `node ${nodeId} not found`);
    const node = nodes.get(nodeId);
    if (node?.healthy !== true) return lastKnown(nodeId);
    return client.call(nodeId, "list", {}).catch(() => lastKnown(nodeId));
  };

  return async (nodeId) => {
    const contents = nodeContentsSchema.parse(await read(nodeId));
    contents.sandboxes.sort(oldestFirst);
    contents.volumes.sort(oldestFirst);
    return contents;
  };
}
