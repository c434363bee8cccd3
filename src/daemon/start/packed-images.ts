/** The part of the composition root that keeps root filesystems in packs. */
import type { RuntimeDriver } from "../../domain/index.ts";
import { startImageForms } from "../control/chunks/image-forms.ts";
import { startPackCollection } from "../control/chunks/pack-collection.ts";
import type { Sandboxes } from "../control/sandboxes/sandboxes.ts";
import { stopAll } from "../../system/work/work-queues.ts";
import { forModule } from "./deps.ts";
import type { State } from "./state.ts";
import { isWantedInPacks, listBusyDigests } from "../control/chunks/packed-choice.ts";

/** Call this before the node converts or fetches an image. */
export function enablePacks(state: State, driver: Pick<RuntimeDriver, "capabilities">): void {
  if (driver.capabilities.onDemand) state.store.packed?.enable(isWantedInPacks(state));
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
      listBusy: () => listBusyDigests(state, sandboxes.list()),
    }),
    startPackCollection({ ...deps, trimCache }),
  ];
  return () => stopAll(queues);
}
