/**
 * The dependencies that the modules of a node share. A module picks those that it uses, and
 * declares the rest itself: `interface GcDeps extends NodeDeps<"catalog" | "clock"> { … }`.
 */
import type {
  ArtifactStore,
  Catalog,
  Clock,
  ContentStore,
  Folders,
  Log,
  Random,
  Tracer,
} from "../../../domain/index.ts";
import type { Liveness, Members, Transport } from "../../../gossip/index.ts";
import type { EventHub } from "../records/events.ts";
import type { Leaderships } from "../records/leaderships.ts";
import type { Nodes } from "../records/nodes.ts";
import type { Facts, Records } from "../records/records.ts";
import type { WorkQueues } from "../../../system/work/work-queues.ts";
import type { ProjectSuspensions } from "../records/project-suspensions.ts";
import type { CatchUp } from "../records/catch-up.ts";

export interface AllNodeDeps {
  /** The id of this node. */
  readonly nodeId: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Absent when tracing is off. */
  readonly tracer?: Tracer;
  readonly queues: WorkQueues;

  readonly catalog: Catalog;
  /** Records that all members share. */
  readonly records: Records;
  /** Facts that this node publishes about itself. */
  readonly facts: Facts;
  readonly hub: EventHub;
  /** Absent where there are no projects. */
  readonly projectSuspensions?: ProjectSuspensions;

  readonly dataDir: string;
  readonly store: ArtifactStore;
  readonly content: ContentStore;
  readonly folders: Folders;

  /** Fails at once for a member that is dead or behind a broken link. */
  readonly transport: Transport;
  readonly members: Members;
  readonly liveness: Liveness;
  readonly nodes: Nodes;
  readonly leaderships: Leaderships;
  /** Reports whether a member is believed to be up. */
  readonly isUp: (nodeId: string) => boolean;
  /** False while other nodes may know records, and therefore references, that this node lacks. */
  readonly isInTouch: () => boolean;
  /** Resolves when this node knows what the members that respond knew at the call. Never fails. */
  readonly catchUp: CatchUp;

  /** True if no guest gets a network, whatever its request says. */
  readonly isolateGuests: boolean;
  /** Returns the present certificates of `ca_file`. Absent where guests get none. */
  readonly readNodeCertificates?: () => readonly string[];
}

export type NodeDeps<Name extends keyof AllNodeDeps> = Pick<AllNodeDeps, Name>;
