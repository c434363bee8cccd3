/** What the operations on this node's sandboxes depend on. */
import type {
  ChangeMirror,
  ForeignSandboxes,
  MemoryBrake,
  Sighting,
} from "../../../domain/index.ts";
import type { ImageSupply } from "../artifacts/image-supply.ts";
import type { StartLists } from "../chunks/start-lists.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Space } from "../disk/space.ts";
import type { CleanupPlans } from "../volumes/cleanup-plans.ts";
import type { Volumes } from "../volumes/volume-store.ts";
import type { DurabilityHooks, SandboxDurability } from "./durability-hooks.ts";
import type { MemoryAdmission } from "./admission/memory-admission.ts";
import type { PoolDemand } from "./pools/pool-demand.ts";
import type { SandboxRegistry } from "./state/registry.ts";
import type { SandboxAdmission } from "./admission/sandbox-admission.ts";
import type { SandboxDeps } from "./state/sandbox.ts";
import { StartSlots } from "./admission/start-slots.ts";
import type { GuestPolicyDeps } from "../deps/guest-policy.ts";

export interface SandboxesDeps
  extends
    SandboxDeps,
    GuestPolicyDeps,
    NodeDeps<"nodeId" | "tracer" | "queues" | "isolateGuests" | "readNodeCertificates"> {
  /** Sandboxes of other drivers. Absent if there is only one driver. */
  readonly foreignSandboxes?: ForeignSandboxes;
  /** Absent where images are whole files. */
  readonly imageSupply?: Pick<ImageSupply, "ensureIntact">;
  readonly startLists?: Pick<StartLists, "expectStart" | "prefetch">;
  readonly space: Pick<Space, "reserve">;
  readonly volumes: Pick<
    Volumes,
    "has" | "get" | "imagePath" | "usedBytes" | "assertNotHeld" | "assertIntact" | "copies"
  >;
  readonly cleanupPlans: Pick<CleanupPlans, "withAnonymousVolumes" | "awaitCleanup">;
  /** Absent where no sandbox can be durable. */
  readonly getDurabilityHooks?: () => DurabilityHooks;
  /** Resolves when the daemon has learned what has changed before its start. */
  readonly awaitChanges?: () => Promise<void>;
  readonly memory: MemoryAdmission;
  /** Absent for a driver that runs no VMs of its own. */
  readonly memoryBrake?: MemoryBrake | undefined;
  readonly dir: string;
  /** VM processes to keep prepared for a template's snapshot, from its first sandbox on. */
  readonly poolSize: number | "auto";
  readonly cpuCount: number;
  readonly onStarted: (milliseconds: number) => void;
  readonly onWoken?: (milliseconds: number) => void;
}

export interface SandboxContext extends SandboxesDeps {
  readonly registry: SandboxRegistry;
  readonly admission: SandboxAdmission;
  readonly durability: SandboxDurability;
  readonly demand: PoolDemand;
  readonly startSlots: StartSlots;
  readonly sightings: ChangeMirror<Sighting>;
  /** The host is shutting down, so no sandbox may get a new process. */
  isHostStopping?: true;
  /** Runs before a deletion, a pause or a rollback. Never rejects. */
  readonly beforeProcessEnds: (sandboxId: string) => Promise<void>;
}
