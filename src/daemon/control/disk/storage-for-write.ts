/** Finds out whether a member has room for a write, before a request is refused for lack of it. */
import { isWritable, type NodeFact, type NodeStorage } from "../../../domain/index.ts";
import type { SpaceRpc } from "./disk-rpc.ts";

export interface StorageForWriteDeps {
  readonly spaceRpc: SpaceRpc;
}

/**
 * A node that keeps pulling images passes its threshold again and again, and frees space each
 * time. So a fact that shows too little room is no reason to refuse: the node is asked to free the
 * space. The fact counts only if the node does not respond.
 */
export async function findStorageForWrite(
  { spaceRpc }: StorageForWriteDeps,
  node: NodeFact | undefined,
  bytes = 1,
): Promise<NodeStorage | undefined> {
  if (node?.healthy !== true) return node?.storage;
  const { node_id, storage } = node;
  const isShort = !isWritable(storage.mode) || storage.free_bytes < bytes;
  return isShort ? spaceRpc.measureForWrite(node_id, bytes).catch(() => storage) : storage;
}
