/** The part of the composition root that keeps root filesystems in packs. */
import type { RuntimeDriver } from "../../domain/index.ts";
import { startImageForms, isWantedInPacks } from "../control/chunks/image-forms.ts";
import { startPackCollection } from "../control/chunks/pack-collection.ts";
import type { Sandboxes } from "../control/sandboxes/sandboxes.ts";
import { stopAll } from "../../system/work/work-queues.ts";
import type { State } from "./state.ts";

/** Call this before the node converts or fetches an image. */
export function enablePacks(state: State, driver: Pick<RuntimeDriver, "capabilities">): void {
  if (driver.capabilities.onDemand)
    state.store.packed?.enable((artifact) => isWantedInPacks(artifact, state.onDemand));
}

/** @returns the function that stops the work */
export function startPackWork(state: State, sandboxes: Sandboxes): () => Promise<void> {
  const { log, clock, queues, catalog, records, store, meter, space, onDemand } = state;
  const { packed } = store;
  if (packed === undefined) return () => Promise.resolve();
  const trimCache = async () => state.chunkServices?.chunks.trimCache();
  const started = [
    startImageForms({
      log: log.child({ module: "chunks" }),
      clock,
      queues,
      store,
      meter,
      space,
      packed,
      records,
      onDemand,
      listSandboxes: () => sandboxes.list(),
    }),
    startPackCollection({ clock, queues, catalog, packed, trimCache }),
  ];
  return () => stopAll(started);
}
