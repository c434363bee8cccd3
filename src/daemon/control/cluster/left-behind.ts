/**
 * Remembers what a cluster had when this node left it with all records, so that it can join again
 * without dropping anything.
 */
import {
  CLUSTER,
  CONFIG_ID,
  type Catalog,
  type ClusterConfig,
  type LocalWrite,
} from "../../../domain/index.ts";
import { readRecords } from "../records/records.ts";
import { listSettings } from "./own-records.ts";

const KEY = "left-behind";

interface LeftBehind {
  readonly cluster_id: string;
  readonly templates: readonly string[];
  /** See `listSettings`. */
  readonly settings?: readonly string[];
  readonly members?: readonly { readonly node_id: string; readonly peer_id: string }[];
  /** Members whose records this node has taken along as well. */
  readonly salvaged?: readonly string[];
  readonly known_records?: ClusterConfig["known_records"];
}

/** Returns rows to write in the batch that forgets the cluster. */
export function leaveBehind(catalog: Catalog, salvaged: readonly string[]): LocalWrite[] {
  const config = catalog.get(CLUSTER, "cluster", CONFIG_ID)?.value;
  // The only member of a cluster takes everything with it.
  if (config === undefined || Object.keys(config.members).length < 2) return [];
  // A template that is being built has only a job.
  const known = [...catalog.list("template"), ...catalog.list("job")];
  const templates = [...new Set(known.flatMap(({ value }) => value?.template_id ?? []))];
  const members = Object.values(config.members).map(({ node_id, peer_id }) => ({
    node_id,
    peer_id,
  }));
  const settings = listSettings(readRecords(catalog));
  const { cluster_id, known_records } = config;
  const value: LeftBehind = { cluster_id, templates, settings, members, salvaged, known_records };
  return [{ table: "setting", key: KEY, value }];
}

const read = async (catalog: Pick<Catalog, "table">) =>
  (await catalog.table("setting").get(KEY)) as LeftBehind | undefined;

/**
 * Ids of the templates, and names of the settings, that the cluster had at that time, if the token
 * is of that cluster, or of one that has taken over this node's records of it.
 */
export async function leftBehind(
  catalog: Pick<Catalog, "table">,
  { cluster_id, took_over }: Pick<ClusterConfig, "cluster_id" | "took_over">,
  self: string,
): Promise<ReadonlySet<string>> {
  const left = await read(catalog);
  const known = [cluster_id, ...(took_over?.nodes.includes(self) ? [took_over.cluster_id] : [])];
  if (left === undefined || !known.includes(left.cluster_id)) return new Set();
  return new Set([...left.templates, ...(left.settings ?? [])]);
}

/**
 * Gives what a cluster that this node founds must know of its previous cluster. Its members count
 * as removed, so that no job or snapshot waits for them.
 */
export async function inheritance(
  catalog: Pick<Catalog, "table">,
  at: string,
): Promise<Pick<ClusterConfig, "removed" | "took_over" | "known_records">> {
  const {
    cluster_id = "",
    members = [],
    salvaged = [],
    known_records,
  } = (await read(catalog)) ?? {};
  return {
    removed: Object.fromEntries(members.map(({ peer_id, node_id }) => [peer_id, { node_id, at }])),
    ...(known_records && { known_records }),
    ...(salvaged.length === 0 ? {} : { took_over: { cluster_id, nodes: [...salvaged] } }),
  };
}

/** Call this when the node drops its records: it then has nothing to pass on. */
export const forgetLeftBehind = (catalog: Pick<Catalog, "table">): Promise<void> =>
  catalog.table("setting").delete(KEY);
