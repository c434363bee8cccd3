/**
 * Lists the storage of all nodes, from any node. It uses their facts and their last responses.
 * Facts are published only after larger changes, so a current report needs a query.
 */
import {
  errorText,
  isUpgraded,
  isWritable,
  needsRefresh,
  unknownStorage,
  type Clock,
  type DataFolderUse,
  type NodeFact,
  type NodeStorage,
  type StorageList,
  type StorageService,
} from "../../../domain/index.ts";
import type { Nodes } from "../records/nodes.ts";
import type { DiskRpc } from "./disk-rpc.ts";

/** An open page reads twice a second, which must not query every node each time. */
const FRESH_MS = 2_000;

export function createStorageView(deps: {
  readonly nodes: Pick<Nodes, "all" | "self">;
  readonly isUp: (nodeId: string) => boolean;
  readonly diskRpc: Pick<DiskRpc, "measure" | "measureDataFolder">;
  readonly clock: Pick<Clock, "now" | "monotonic">;
}): Omit<StorageService, "measureTemplate"> {
  const { nodes, isUp, diskRpc, clock } = deps;
  const heard = new Map<string, NodeStorage>();
  const inFlight = new Map<string, Promise<string | undefined>>();
  const folders = new Map<string, DataFolderUse>();
  /** The last query of each node for `measure`, with the time of its end. */
  const reports = new Map<string, { error: Promise<string | undefined>; endMs: number }>();

  const newest = ({ node_id, storage: published }: NodeFact): NodeStorage => {
    const queried = heard.get(node_id);
    return queried === undefined || queried.last_updated_at < published.last_updated_at
      ? published
      : queried;
  };
  const list = (): StorageList => ({
    items: nodes
      .all()
      .map((node) => {
        const { node_id, node_ip, healthy } = node;
        const [storage, data_folder] = [newest(node), folders.get(node_id)];
        return {
          node_id,
          node_ip,
          healthy: healthy && storage.write_error === undefined,
          writable: isWritable(storage.mode),
          ...storage,
          ...(data_folder && { data_folder }),
        };
      })
      .sort((a, b) => (a.node_id < b.node_id ? -1 : 1)),
  });
  const listAfter = async (queries: readonly Promise<string | undefined>[]) => {
    const error = (await Promise.all(queries)).find((text) => text !== undefined);
    return { ...list(), ...(error === undefined ? {} : { error }) };
  };
  /** The old figures keep their time. @returns the message for the list */
  const noteFailure = (node: NodeFact, reason: string): string => {
    const last = newest(node);
    heard.set(node.node_id, unknownStorage(reason, last.last_updated_at, last));
    return `${node.node_id}: ${reason}`;
  };
  /** Returns an error message, or nothing. */
  const query = (node: NodeFact): Promise<string | undefined> =>
    inFlight.getOrInsertComputed(node.node_id, (nodeId) =>
      diskRpc
        .measure(nodeId)
        .then(
          (storage) => void heard.set(nodeId, storage),
          (error: unknown) => noteFailure(node, errorText(error)),
        )
        .finally(() => inFlight.delete(nodeId)),
    );
  /** The first query has a short time limit, so a node that has just died delays nobody for long. */
  const queryWithFolder = async (node: NodeFact, force: boolean): Promise<string | undefined> => {
    const { node_id } = node;
    const error = await query(node);
    if (error !== undefined || !isUpgraded(node)) return error;
    try {
      const folder = await diskRpc.measureDataFolder(node_id, force);
      if (folder !== undefined) folders.set(node_id, folder);
      return undefined;
    } catch (cause) {
      return `${node_id}: ${errorText(cause)}`;
    }
  };
  const report = async (node: NodeFact, force: boolean): Promise<string | undefined> => {
    const { node_id } = node;
    if (force || node_id === nodes.self) return queryWithFolder(node, force);
    if (!isUp(node_id)) return noteFailure(node, `${node_id} is down`);
    const last = reports.get(node_id);
    if (last !== undefined && clock.monotonic() - last.endMs < FRESH_MS) return last.error;
    const next = { error: queryWithFolder(node, force), endMs: Infinity };
    reports.set(node_id, next);
    return next.error.finally(() => (next.endMs = clock.monotonic()));
  };

  return {
    refresh({ force }) {
      const now = Math.floor(clock.now() / 1_000);
      // Measuring this node's disk is cheap.
      const isDue = (node: NodeFact) =>
        force || node.node_id === nodes.self || needsRefresh(newest(node), now);
      return listAfter(nodes.all().filter(isDue).map(query));
    },
    measure: ({ force }) => listAfter(nodes.all().map((node) => report(node, force))),
  };
}
