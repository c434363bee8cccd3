/** The work on stored content: collection, merges and repairs. */
import { isAbsolute } from "node:path";
import { findConcurrency, hasProcess, volumeKey, type HashOptions } from "../../domain/index.ts";
import { usableCores } from "../../system/processes/own-limits.ts";
import { ContentScrub } from "../control/content/content-scrub.ts";
import { Merges } from "../control/content/merges.ts";
import { Durability } from "../control/ownership/copies/durability.ts";
import { stopAll } from "../../system/work/work-queues.ts";
import type { Runtime } from "./runtime.ts";
import type { State } from "./state.ts";

/** Undefined if the driver has no layers. */
export function createMerges(
  state: State,
  { driver: { layers }, sandboxes }: Runtime,
): Merges | undefined {
  const { log, clock, queues, meter, space, volumes, quotas } = state;
  if (layers === undefined) return undefined;
  const list = () => [
    ...sandboxes.list().map(({ sandbox_id }) => sandbox_id),
    ...volumes.list().map(volumeKey).map(volumes.imagePath),
  ];
  const findProject = (key: string) =>
    isAbsolute(key) ? volumes.findByPath(key)?.project : sandboxes.findProject(key);
  const concurrency = findConcurrency(usableCores()).merges;
  return new Merges({
    log: log.child({ module: "merges" }),
    clock,
    queues,
    meter,
    space,
    quotas,
    concurrency,
    layers,
    list,
    findProject,
    isMoving: (key) => state.getUpperLayers().moves.isMoving(key),
    describe(key) {
      const volume = isAbsolute(key) ? volumes.findByPath(key) : undefined;
      return volume === undefined ? `sandbox ${key}` : `volume ${volumeKey(volume)}`;
    },
    // Only the disks of running sandboxes are measured again and again.
    async onCompacted(key) {
      const info = sandboxes.findRow(key)?.info;
      if (info !== undefined && !hasProcess(info)) await sandboxes.measureDisk(info);
    },
  });
}

export function startContentWork(
  state: State,
  { driver: { layers }, transfers }: Runtime,
  durability: Durability,
) {
  const { log, clock, content, nodes, space, volumes, paceUpload } = state;
  const { sources, compress, files } = transfers;
  const scrub = new ContentScrub({
    log: log.child({ module: "scrub" }),
    clock,
    queues: state.queues,
    content,
    nodes,
    space,
    paceUpload,
    sources,
    compress,
    files,
    async *listLinks() {
      yield* layers?.listLinks() ?? [];
      yield* volumes.listLinks();
      yield* durability.listLinks();
    },
  });
  layers?.onDamage((digest) => scrub.repair(digest));
  const queues = [transfers.collector.start(), scrub.repairs.start()];
  return {
    scrubContent: (options: HashOptions) => scrub.round(options),
    stop: () => stopAll(queues),
  };
}
