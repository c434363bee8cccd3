/** The part of the composition root that keeps on-demand images in packs. */
import type { ArtifactRecord, RuntimeDriver } from "../../domain/index.ts";
import { startImageForms } from "../control/chunks/image-forms.ts";
import { startPackCollection } from "../control/chunks/pack-collection.ts";
import { stopAll } from "../control/work/work-queues.ts";
import { forModule } from "./deps.ts";
import type { State } from "./state.ts";

/** An image with parts shares chunks with others, also before any template names it. */
const isWantedInPacks =
  ({ onDemand }: State) =>
  (artifact: ArtifactRecord): boolean =>
    artifact.parts !== undefined || onDemand.templates(artifact.artifact_id).length > 0;

/** Call this before the node converts or fetches an image. */
export function enablePacks(state: State, driver: Pick<RuntimeDriver, "capabilities">): void {
  if (driver.capabilities.onDemand) state.store.packed?.enable(isWantedInPacks(state));
}

/** @returns the function that stops the work */
export function startPackWork(state: State): () => Promise<void> {
  const { packed } = state.store;
  if (packed === undefined) return () => Promise.resolve();
  const deps = { ...forModule(state, "chunks"), packed };
  const trimCache = async () => state.chunkServices?.chunks.trimCache();
  const queues = [
    startImageForms({ ...deps, isWanted: isWantedInPacks(state) }),
    startPackCollection({ ...deps, trimCache }),
  ];
  return () => stopAll(queues);
}
