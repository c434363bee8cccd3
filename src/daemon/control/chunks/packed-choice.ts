/** Decides which artifacts are kept in the chunk store, and which must wait for their move there. */
import type { ArtifactRecord, SandboxInfo } from "../../../domain/index.ts";
import type { OnDemandIndex } from "../artifacts/on-demand-index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

interface ChoiceDeps extends NodeDeps<"records"> {
  readonly onDemand: Pick<OnDemandIndex, "templates">;
}

/** The other artifacts are files of saved guests, which VMs map or open directly. */
export const isWantedInPacks =
  ({ onDemand }: ChoiceDeps) =>
  (artifact: ArtifactRecord): boolean =>
    artifact.image_config !== undefined || onDemand.templates(artifact.artifact_id).length > 0;

/** Lists the digests of the booted templates on which VMs of this node run. */
export function listBusyDigests(
  { records, onDemand }: ChoiceDeps,
  sandboxes: readonly SandboxInfo[],
): Set<string> {
  const digests = new Set<string>();
  for (const { pid, snapshot_id, template_id } of sandboxes) {
    if (pid === undefined) continue;
    const id = records.get("template", snapshot_id ?? template_id)?.artifact_id ?? "";
    const digest = records.get("artifact", id)?.digest;
    if (digest !== undefined && onDemand.templates(id).length === 0) digests.add(digest);
  }
  return digests;
}
