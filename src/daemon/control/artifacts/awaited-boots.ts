/** Finds the use of an artifact that carries a template's full memory to other nodes. */
import {
  attemptAt,
  wantedGeneration,
  type ArtifactRecord,
  type ArtifactReference,
  type Catalog,
} from "../../../domain/index.ts";
import type { Nodes } from "../records/nodes.ts";
import type { Records } from "../records/records.ts";

interface AwaitedDeps {
  readonly catalog: Pick<Catalog, "get">;
  readonly records: Pick<Records, "get">;
  readonly nodes: Pick<Nodes, "get">;
}

/** Phases of a replica that needs no full memory from another node, or no longer. */
const SERVED: readonly string[] = ["SNAPSHOTTING", "READY", "FAILED"];

/** The artifact is in use while a node that is up has still to make that replica. */
export function listSharedBootUses(
  { catalog, records, nodes }: AwaitedDeps,
  { base_of }: Pick<ArtifactRecord, "base_of"> = {},
): ArtifactReference[] {
  if (base_of === undefined) return [];
  const { template_id: id, generation } = base_of;
  const template = records.get("template", id);
  if (template === undefined || ["DELETING", "FAILED"].includes(template.status)) return [];
  const waiting = template.desired_nodes.find((nodeId) => {
    const { phase = "" } = attemptAt(catalog.get(nodeId, "replica", id)?.value, generation) ?? {};
    const isWanted = wantedGeneration(template, nodeId) === generation;
    return isWanted && !SERVED.includes(phase) && nodes.get(nodeId)?.healthy === true;
  });
  if (waiting === undefined) return [];
  return [{ kind: "template", id, status: template.status, why: `${waiting} awaits its memory` }];
}
