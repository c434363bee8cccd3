/**
 * Removes this node's whole copies of on-demand images for which it is no holder: the builder's
 * copy, and that of a holder which was replaced. It waits until all holders have the image.
 */
import { errorText, type ArtifactRecord } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Records } from "../records/records.ts";
import type { Cleanup } from "./cleanup.ts";
import type { OnDemandIndex } from "./on-demand-index.ts";

export interface SpareCopyDeps extends NodeDeps<"nodeId" | "log" | "catalog"> {
  readonly records: Pick<Records, "get">;
  readonly onDemand: Pick<OnDemandIndex, "templates">;
  readonly cleanup: Pick<Cleanup, "otherHolders" | "localUses" | "evict">;
}

/** Each removal searches all records. The rest waits for the next round. */
const MAX_PER_PASS = 50;

function isSpare({ records, onDemand, cleanup }: SpareCopyDeps, artifact: ArtifactRecord): boolean {
  const templateIds = onDemand.templates(artifact.artifact_id);
  if (templateIds.length === 0 || artifact.status !== "READY") return false;
  const others = cleanup.otherHolders(artifact);
  return templateIds.every((id) => {
    const { desired_nodes: holders = [], copies = Infinity } = records.get("template", id) ?? {};
    return holders.length >= copies && holders.every((holder) => others.includes(holder));
  });
}

export async function dropSpareCopies(deps: SpareCopyDeps): Promise<void> {
  const { nodeId, catalog, records, cleanup, log } = deps;
  const spare = [...catalog.list("holding", { owner: nodeId })]
    .flatMap(({ id, value }) => (value?.complete === true && records.get("artifact", id)) || [])
    .filter((artifact) => isSpare(deps, artifact));
  if (spare.length === 0) return;
  const whyNeeded = cleanup.localUses();
  const unused = spare.filter(({ artifact_id }) => whyNeeded(artifact_id) === undefined);
  for (const artifact of unused.slice(0, MAX_PER_PASS)) {
    const { artifact_id } = artifact;
    try {
      if (!isSpare(deps, artifact) || !(await cleanup.evict(artifact_id))) continue;
      log.info("a spare copy of an on-demand image was removed", { artifact_id });
    } catch (error) {
      log.info("a spare copy is not removed yet", { artifact_id, reason: errorText(error) });
    }
  }
}
