/** The facts that nodes publish about themselves. */
import type { NodeFact } from "../node/node-fact.ts";

export interface NodeService {
  list(): readonly NodeFact[];
  /** Finds a node by id or address; `self` is this node. @throws AppError node_not_found */
  get(id: string): NodeFact;
}
