/** Lists the templates of which this node may have to make or remove a replica. */
import type { Catalog } from "../../../domain/index.ts";
import type { Facts } from "../records/records.ts";
import type { MadeReplicas } from "./made-replicas.ts";

/** A repeated id comes as undefined: skipping thousands in a row would make one turn long. */
export function* replicaIds(
  { catalog, facts }: { readonly catalog: Catalog; readonly facts: Facts },
  made: Pick<MadeReplicas, "ids">,
): Iterable<string | undefined> {
  const seen = new Set<string>();
  const once = (id: string) => (seen.size < seen.add(id).size ? id : undefined);
  for (const id of made.ids()) yield once(id);
  for (const { id } of catalog.list("template")) yield once(id);
  for (const { id } of catalog.list("replica", { owner: facts.nodeId })) yield once(id);
}
