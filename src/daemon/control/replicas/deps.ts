/** What the replica worker and its parts work with. */
import type { ArtifactRecord, ChunkStore } from "../../../domain/index.ts";
import type { Swarm } from "../../../gossip/index.ts";
import type { OnDemandIndex } from "../artifacts/on-demand-index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { SpaceWaits } from "../disk/space-waits.ts";
import type { Space } from "../disk/space.ts";
import type { JobLog } from "../jobs/job-log.ts";
import type { SharedBoots } from "./shared-boot.ts";
import { SnapshotLayers } from "./snapshot-layers.ts";
import type { GuestPolicyDeps } from "../deps/guest-policy.ts";

export interface ReplicaDeps
  extends
    GuestPolicyDeps,
    NodeDeps<
      | "clock"
      | "log"
      | "tracer"
      | "queues"
      | "catalog"
      | "records"
      | "facts"
      | "store"
      | "folders"
      | "projectSuspensions"
      | "isolateGuests"
      | "readNodeCertificates"
    > {
  /** Fetches artifacts from other nodes into the store. */
  readonly swarm: Pick<Swarm, "fetch">;
  readonly chunks: Pick<ChunkStore, "prepare" | "isPrepared" | "release">;
  readonly startLists?: {
    expectStart(templateId: string, project: string | undefined, dir: string): void;
  };
  readonly onDemand: Pick<OnDemandIndex, "templates">;
  readonly isHeldElsewhere: (artifact: ArtifactRecord) => boolean;
  readonly sharedBoots: Pick<SharedBoots, "find">;
  readonly snapshotLayers: Pick<SnapshotLayers, "fetch">;
  readonly holdStored: (artifact: ArtifactRecord, signal: AbortSignal) => Promise<boolean>;
  readonly jobLog: JobLog;
  readonly nodeIp: string;
  readonly templatesDir: string;
  readonly concurrency: number;
  readonly space: Pick<Space, "reserve">;
  readonly spaceWaits: Pick<SpaceWaits, "run">;
  /**
   * Reports whether a sandbox uses the template, or that generation of its replica. The files are
   * then in use.
   */
  readonly inUse: (templateId: string, generation?: number) => boolean;
}
