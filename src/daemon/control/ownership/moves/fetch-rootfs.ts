/** Makes the image of an arriving sandbox, or of a checkpoint, usable on this node. */
import { TEMPLATES_BY_ARTIFACT, type ArtifactRecord } from "../../../../domain/index.ts";
import type { MovesDeps } from "./deps.ts";

/** The chunks of an on-demand image are fetched only when a guest reads them. */
export async function fetchRootfs(
  {
    driver,
    store,
    records,
    chunks,
    swarm,
  }: Pick<MovesDeps, "driver" | "store" | "records" | "chunks" | "swarm">,
  artifact: ArtifactRecord,
  options: { signal: AbortSignal; onProgress: () => void },
): Promise<void> {
  const { artifact_id, digest } = artifact;
  const isOnDemand =
    driver.capabilities.onDemand &&
    store.find(artifact_id)?.digest !== digest &&
    records
      .index(TEMPLATES_BY_ARTIFACT)
      .list(artifact_id)
      .some((template) => template.artifact_id === artifact_id && template.on_demand);
  await (isOnDemand ? chunks.prepare(artifact, options) : swarm.fetch(artifact, options));
}
