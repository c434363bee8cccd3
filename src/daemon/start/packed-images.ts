/** The part of the composition root that keeps root filesystems in packs. */
import type { ArtifactRecord, RuntimeDriver } from "../../domain/index.ts";
import { startImageForms } from "../control/chunks/image-forms.ts";
import { startPackCollection } from "../control/chunks/pack-collection.ts";
import type { Sandboxes } from "../control/sandboxes/sandboxes.ts";
import { stopAll } from "../work/work-queues.ts";
import { forModule } from "./deps.ts";
import type { State } from "./state.ts";

/** The other artifacts are files of saved guests, which VMs map or open directly. */
const isWantedInPacks =
  ({ onDemand }: State) =>
  (artifact: ArtifactRecord): boolean =>
    artifact.image_config !== undefined || onDemand.templates(artifact.artifact_id).length > 0;

/** Call this before the node converts or fetches an image. */
export function enablePacks(state: State, driver: Pick<RuntimeDriver, "capabilities">): void {
  if (driver.capabilities.onDemand) state.store.packed?.enable(isWantedInPacks(state));
}

/** Lists the digests of the booted templates on which VMs of this node run. */
function listBusy({ records, onDemand }: State, sandboxes: Sandboxes): Set<string> {
  const digests = new Set<string>();
  for (const { pid, snapshot_id, template_id } of sandboxes.list()) {
    if (pid === undefined) continue;
    const id = records.get("template", snapshot_id ?? template_id)?.artifact_id ?? "";
    const digest = records.get("artifact", id)?.digest;
    if (digest !== undefined && onDemand.templates(id).length === 0) digests.add(digest);
  }
  return digests;
}

/** @returns the function that stops the work */
export function startPackWork(state: State, sandboxes: Sandboxes): () => Promise<void> {
  const { packed } = state.store;
  if (packed === undefined) return () => Promise.resolve();
  const deps = { ...forModule(state, "chunks"), packed };
  const trimCache = async () => state.chunkServices?.chunks.trimCache();
  const queues = [
    startImageForms({
      ...deps,
      isWanted: isWantedInPacks(state),
      listBusy: () => listBusy(state, sandboxes),
    }),
    startPackCollection({ ...deps, trimCache }),
  ];
  return () => stopAll(queues);
}
