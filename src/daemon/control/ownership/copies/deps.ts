/** What the parts of this folder work with. */
import type { Folders } from "../../../../domain/index.ts";
import type { Cluster } from "../../../../gossip/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import type { SandboxRpc } from "../../sandboxes/cluster/sandbox-rpc.ts";
import type { CleanupPlans } from "../../volumes/cleanup-plans.ts";
import type { NodeVolumes } from "../../volumes/volume-service.ts";
import type { Inventory } from "../../inventory/inventory.ts";
import type { SideDeps } from "../moves/deps.ts";
import type { Quotas } from "../../quotas/quotas.ts";
import type { WorkQueues } from "../../../../system/work/work-queues.ts";
import type { CopyClient } from "./copy-rpc.ts";
import type { CheckpointHolder } from "./holder.ts";
import type { Outages } from "./outages.ts";

export interface DurabilityDeps
  extends Omit<SideDeps, "client" | "inventory" | "cluster">, NodeDeps<"hub" | "isUp" | "catchUp"> {
  /** The same objects as the moves have. A takeover is a move without a source. */
  readonly moveDeps: SideDeps;

  readonly cluster: Cluster;
  readonly inventory: Inventory;
  readonly sandboxRpc: Pick<SandboxRpc, "find">;
  readonly volumeService: Pick<NodeVolumes, "find" | "assertUnneeded">;
  readonly cleanupPlans: Pick<CleanupPlans, "withAnonymousVolumes" | "awaitCleanup">;
  readonly folders: Pick<Folders, "names">;
  readonly queues: WorkQueues;
  readonly copiesDir: string;
  readonly quotas: Pick<Quotas, "claim">;
  /** Holders that get every checkpoint besides the nodes. */
  readonly externalHolders: () => readonly CheckpointHolder[];
  /** For how long a node may be down before others take its place without a request. */
  readonly repairAfterMs: number;
}

export interface CopyDeps extends DurabilityDeps {
  readonly client: CopyClient;
  readonly outages: Outages;
}
