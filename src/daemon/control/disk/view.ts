/**
 * Lists the storage of all nodes, from any node. It uses their facts and their last responses.
 * Facts are published only after larger changes, so nodes with old facts are queried.
 */
import {
  errorText,
  isWritable,
  needsRefresh,
  unknownStorage,
  type Clock,
  type NodeStorage,
  type StorageList,
  type StorageService,
} from "../../../domain/index.ts";
import type { Nodes } from "../records/nodes.ts";
import type { DiskRpc } from "./disk-rpc.ts";

export function createStorageView(deps: {
  readonly nodes: Pick<Nodes, "all" | "self">;
  readonly diskRpc: Pick<DiskRpc, "measure">;
  readonly clock: Pick<Clock, "now">;
}): StorageService {
  const { nodes, diskRpc, clock } = deps;
  const heard = new Map<string, NodeStorage>();
  const inFlight = new Map<string, Promise<string | undefined>>();

  const newest = (nodeId: string, published: NodeStorage): NodeStorage => {
    const queried = heard.get(nodeId);
    return queried === undefined || queried.last_updated_at < published.last_updated_at
      ? published
      : queried;
  };
  const list = (): StorageList => ({
    items: nodes
      .all()
      .map(({ node_id, node_ip, healthy, storage: published }) => {
        const storage = newest(node_id, published);
        return {
          node_id,
          node_ip,
          healthy: healthy && storage.write_error === undefined,
          writable: isWritable(storage.mode),
          ...storage,
        };
      })
      .sort((a, b) => (a.node_id < b.node_id ? -1 : 1)),
  });
  /** Returns an error message, or nothing. */
  const query = async (nodeId: string, last: NodeStorage): Promise<string | undefined> => {
    const at = () => Math.floor(clock.now() / 1_000);
    try {
      heard.set(nodeId, await diskRpc.measure(nodeId));
      return undefined;
    } catch (error) {
      heard.set(nodeId, unknownStorage(errorText(error), at(), last));
      return `${nodeId}: ${errorText(error)}`;
    }
  };
  const queryOnce = (nodeId: string, last: NodeStorage): Promise<string | undefined> => {
    const running = inFlight.get(nodeId);
    if (running !== undefined) return running;
    const reading = query(nodeId, last).finally(() => inFlight.delete(nodeId));
    inFlight.set(nodeId, reading);
    return reading;
  };

  return {
    list,
    async refresh({ force }) {
      const now = Math.floor(clock.now() / 1_000);
      const due = nodes.all().flatMap(({ node_id, storage: published }) => {
        const last = newest(node_id, published);
        // Measuring this node's disk is cheap.
        const isDue = force || node_id === nodes.self || needsRefresh(last, now);
        return isDue ? [queryOnce(node_id, last)] : [];
      });
      const error = (await Promise.all(due)).find((text) => text !== undefined);
      return { ...list(), ...(error === undefined ? {} : { error }) };
    },
  };
}
