/** What the main thread does for one worker: the state that exists once on a node. */
import type { Log, LogFields } from "../../../domain/index.ts";
import type { FileContentStore } from "../../../storage/index.ts";
import type { DiskMacs } from "../../disk/layer-macs.ts";
import type { NodeLocks } from "../../disk/shared-locks.ts";
import type { DigestCache } from "../../memory/digest-cache.ts";
import type { WorkQueues } from "../../../system/work/work-queues.ts";

/** What the driver's synchronous methods report about a sandbox. */
export interface SandboxStatus {
  readonly clockOffsetMs: number | undefined;
  readonly warning: string | undefined;
  readonly isUnfiltered: boolean;
}

/** What a worker reports to the driver, and asks of it. */
export interface WorkerEvents {
  onExit(sandboxId: string, pid: number): void;
  onDiskChange(key: string): void;
  onStatus(changes: ReadonlyMap<string, SandboxStatus>): void;
  wake(sandboxId: string): Promise<void>;
  dropWarmVms(snapshotDir: string): Promise<void>;
  fetchBase(name: string): Promise<void>;
  onBasesChange(): void;
  onBasesRemoved(): void;
  /** Resolves when the node has tried to repair the stored file. */
  repair(digest: string): Promise<void>;
  prepareScratchDisk(): Promise<string>;
}

export interface ServiceDeps {
  readonly log: Log;
  readonly queues: WorkQueues;
  readonly locks: NodeLocks;
  readonly content: FileContentStore;
  readonly macs?: DiskMacs | undefined;
  readonly digests: DigestCache;
  readonly events: WorkerEvents;
}

export type NodeServices = ReturnType<typeof createNodeServices>;

export const createNodeServices = (
  { log, locks, content, macs, digests, events, queues }: ServiceDeps,
  ended: AbortSignal,
) => ({
  locks,
  content,
  digests,
  events,
  requestMacs: (...request: Parameters<DiskMacs["request"]>) => macs?.request(...request),
  reportQueues: queues.followThread(ended),
  log: (level: Exclude<keyof Log, "child">, message: string, fields: LogFields) =>
    log[level](message, fields),
});
