/** What the replica worker and its parts work with. */
import type {
  ArtifactRecord,
  ArtifactStore,
  Clock,
  Catalog,
  Folders,
  Log,
  RuntimeDriver,
  Tracer,
  ChunkStore,
} from "../../../domain/index.ts";
import type { Swarm } from "../../../gossip/index.ts";
import type { OnDemandIndex } from "../artifacts/on-demand-index.ts";
import type { Space } from "../disk/space.ts";
import type { JobLog } from "../jobs/job-log.ts";
import type { Facts, Records } from "../records/records.ts";
import type { WorkQueues } from "../work/work-queues.ts";
import type { SharedBases } from "./shared-base.ts";

export interface ReplicaDeps {
  readonly catalog: Catalog;
  readonly records: Records;
  readonly facts: Facts;
  readonly store: ArtifactStore;
  /** Fetches artifacts from other nodes into the store. */
  readonly swarm: Pick<Swarm, "fetch">;
  readonly chunks: Pick<ChunkStore, "prepare" | "isPrepared" | "release">;
  readonly onDemand: Pick<OnDemandIndex, "templates">;
  readonly isHeldElsewhere: (artifact: ArtifactRecord) => boolean;
  readonly bases: Pick<SharedBases, "find">;
  readonly driver: RuntimeDriver;
  readonly folders: Folders;
  readonly jobLog: JobLog;
  readonly clock: Clock;
  readonly log: Log;
  readonly queues: WorkQueues;
  readonly tracer?: Tracer;
  readonly nodeIp: string;
  readonly templatesDir: string;
  readonly concurrency: number;
  readonly space: Pick<Space, "reserve">;
  /** True if no guest gets a network, whatever its request says. */
  readonly isolateGuests: boolean;
  /**
   * Reports whether a sandbox uses the template, or that generation of its replica. The files are
   * then in use.
   */
  readonly inUse: (templateId: string, generation?: number) => boolean;
}
