/**
 * Lets the driver try to load the replicas that another release of its hypervisor has saved, so
 * that the node's fact has the result before a sandbox needs it.
 */
import { errorText, isAppError, toQemuRelease, type RuntimeDriver } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";
import type { ReplicasWorker } from "./replicas.ts";

export interface TrialLoadDeps extends NodeDeps<"catalog" | "facts" | "queues" | "log"> {
  readonly driver: Pick<RuntimeDriver, "tryLoad">;
  readonly replicas: Pick<ReplicasWorker, "snapshot">;
}

/** A new replica goes into service a moment after its fact. */
const SETTLE_MS = 250;

export function startTrialLoads({
  catalog,
  facts,
  queues,
  log,
  driver,
  replicas,
}: TrialLoadDeps): WorkQueue {
  const readVersion = () => facts.get("node", facts.nodeId)?.versions_extra["qemu_version"];
  let version = readVersion();
  const isDue = (id: string): boolean => {
    const savedBy = facts.get("replica", id)?.versions_extra?.["qemu_version"] ?? version;
    return toQemuRelease(savedBy) !== toQemuRelease(version);
  };
  const queue: WorkQueue = queues.start({
    name: "trial-loads",
    settleMs: SETTLE_MS,
    retry: RETRY.bulk,
    watch: () => [
      catalog.subscribe(({ kind, owner, id }) => {
        if (owner !== facts.nodeId) return;
        if (kind === "replica" && isDue(id)) queue.add(id);
        if (kind !== "node" || readVersion() === version) return;
        version = readVersion();
        queue.addAll();
      }),
    ],
    list: () => Array.from(catalog.list("replica", { owner: facts.nodeId }), ({ id }) => id),
    isDue,
    async run(id) {
      const snapshot = replicas.snapshot(id);
      if (snapshot === undefined) return;
      await driver.tryLoad?.(snapshot).catch((error: unknown) => {
        if (!isAppError(error, "restore_failed")) throw error;
        log.warn("a replica's memory cannot run here", {
          template_id: id,
          reason: errorText(error),
        });
      });
    },
  });
  return queue;
}
