/** What both sides of a move work with. */
import type { ChunkStore, NodeLoad, RuntimeDriver } from "../../../../domain/index.ts";
import type { Swarm } from "../../../../gossip/index.ts";
import { ContentCollector } from "../../content/collector.ts";
import type { StartLists } from "../../chunks/start-lists.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import type { Inventory } from "../../inventory/inventory.ts";
import type { DiskHolders } from "../../leases/disk-holders.ts";
import type { ReplicasWorker } from "../../replicas/replicas.ts";
import type { MemoryAdmission } from "../../sandboxes/admission/memory-admission.ts";
import type { Sandboxes } from "../../sandboxes/sandboxes.ts";
import type { AdmittedWork } from "../../scheduler/admitted-work.ts";
import type { TransferDeps } from "../../transfer/deps.ts";
import { Receiver } from "../../transfer/receiver.ts";
import type { Volumes } from "../../volumes/volume-store.ts";
import type { MoveClient } from "./move-rpc.ts";
import type { OwnerDeps, OwnerRecords } from "./owner-records.ts";

export interface MovesDeps
  extends
    OwnerDeps,
    TransferDeps,
    NodeDeps<"random" | "transport" | "members" | "nodes" | "store"> {
  readonly sandboxes: Pick<
    Sandboxes,
    | "handOver"
    | "gate"
    | "list"
    | "listByVolume"
    | "recover"
    | "measureDisk"
    | "findDiskBytes"
    | "changeSettings"
  >;
  readonly volumes: Volumes;
  readonly diskHolders: Pick<DiskHolders, "withDisksFree">;
  readonly inventory: Pick<Inventory, "updateVolume" | "findVolumes" | "sandboxes">;
  readonly replicas: Pick<ReplicasWorker, "snapshot">;
  readonly driver: RuntimeDriver;
  readonly receiver: Receiver;
  readonly collector: Pick<ContentCollector, "keep" | "listKept">;
  readonly memory: Pick<MemoryAdmission, "reserve" | "expectedBytes">;
  readonly starts: AdmittedWork;
  readonly fetchLoad: (nodeId: string, templateId: string) => Promise<NodeLoad>;
  /** Finds the other node that has a volume. This node takes a lost volume over instead. */
  readonly findVolumeNode: (key: string) => Promise<string | undefined>;
  readonly startLists?: Pick<StartLists, "prefetch">;
  readonly chunks: Pick<ChunkStore, "prepare">;
  readonly swarm: Pick<Swarm, "fetch">;
  /** Snapshots of sandboxes, which a drained node copies to another node. */
  readonly snapshots: {
    listStranded(): readonly string[];
    rescue(id: string, signal: AbortSignal): Promise<undefined>;
  };
  readonly sandboxesDir: string;
  readonly volumesDir: string;
}

export interface SideDeps extends MovesDeps {
  /** Aborts when the daemon stops. */
  readonly closing: AbortSignal;
  readonly client: MoveClient;
  readonly owners: OwnerRecords;
  /** Runs work that the daemon waits for when it stops, and logs its failure. */
  readonly background: (work: Promise<unknown>) => void;
}
