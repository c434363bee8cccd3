/**
 * Remembers which of this node's snapshots had records when the node emptied its catalog to join
 * again. If the same cluster lacks such a record, the snapshot was deleted, however long ago.
 */
import { CLUSTER, CONFIG_ID, type Catalog } from "../../../domain/index.ts";

const ROW = "known-snapshots";

interface KnownSnapshots {
  readonly cluster_id: string;
  /** The versions of the records, by snapshot id. */
  readonly versions: Readonly<Record<string, number>>;
}

const findClusterId = (catalog: Catalog) =>
  catalog.get(CLUSTER, "cluster", CONFIG_ID)?.value?.cluster_id;

export async function readKnownSnapshots(catalog: Catalog): Promise<KnownSnapshots["versions"]> {
  const row = (await catalog.table("setting").get(ROW)) as KnownSnapshots | undefined;
  return row !== undefined && row.cluster_id === findClusterId(catalog) ? row.versions : {};
}

/** @param ids the snapshots on this node's disk */
export async function noteKnownSnapshots(catalog: Catalog, ids: Iterable<string>): Promise<void> {
  // An interrupted return may have emptied the catalog already.
  const earlier = await readKnownSnapshots(catalog);
  const versions: Record<string, number> = {};
  for (const id of ids) {
    const version = catalog.get(CLUSTER, "template", id)?.version ?? earlier[id];
    if (version !== undefined) versions[id] = version;
  }
  await catalog.table("setting").put(ROW, { cluster_id: findClusterId(catalog), versions });
}
