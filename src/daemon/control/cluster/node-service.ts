/** Finds the facts of members. */
import { AppError, type NodeService } from "../../../domain/index.ts";
import type { Nodes } from "../records/nodes.ts";

export const createNodeService = (nodes: Pick<Nodes, "self" | "all" | "get">): NodeService => ({
  list: () => nodes.all(),
  get(idOrAddress) {
    const node = nodes.get(idOrAddress === "self" ? nodes.self : idOrAddress);
    if (node !== undefined) return node;
    const [found, other] = nodes.all().filter(({ node_ip }) => node_ip === idOrAddress);
    if (found !== undefined && other === undefined) return found;
    const why = found === undefined ? "not found" : "is the address of several nodes: give an id";
    throw new AppError("node_not_found", `node ${JSON.stringify(idOrAddress)} ${why}`);
  },
});
