/** Operations on this host's sandboxes for the rest of the daemon, and their dependencies. */
import type {
  Clock,
  DriverSnapshot,
  ForkedSandbox,
  ForkSandboxRequest,
  LogPart,
  NetworkConfig,
  ResumedSandbox,
  ResumeSandboxRequest,
  RunSandboxRequest,
  RuntimeDriver,
  SandboxInfo,
  SandboxRequest,
  SandboxStats,
  SandboxTimeoutRequest,
  SandboxTokens,
  Strangers,
  Tracer,
} from "../../../domain/index.ts";
import type { Space } from "../disk/space.ts";
import type { Volumes } from "../volumes/volume-store.ts";
import type { MemoryRoom } from "./memory-admission.ts";
import type { RowDeps } from "./sandbox-rows.ts";
import type { SignedFile } from "./signed-files.ts";

export interface SandboxDeps extends RowDeps {
  readonly driver: RuntimeDriver;
  /** Sandboxes of other drivers. Absent if there is only one driver. */
  readonly strangers?: Strangers;
  readonly space: Pick<Space, "hold">;
  readonly volumes: Pick<Volumes, "has" | "imageOf">;
  readonly memory: MemoryRoom;
  readonly clock: Clock;
  readonly nodeId: string;
  readonly dir: string;
  /** VM processes to keep prepared for a template's snapshot, from its first sandbox on. */
  readonly poolSize: number | "auto";
  readonly tracer?: Tracer;
  /** True if no guest gets a network, whatever its request says. */
  readonly isolateGuests: boolean;
  readonly onStarted: (milliseconds: number) => void;
}

export interface Sandboxes {
  list(): readonly SandboxInfo[];
  /** Those that were deleted within the last day, newest first. */
  ended(): readonly SandboxInfo[];
  /** The kept log of such a sandbox. */
  endedLog(sandboxId: string): Promise<LogPart>;
  /** Returns the id of this node's sandbox with that id or name, or else the text itself. */
  idOf(idOrName: string): string;
  /** @throws AppError sandbox_not_found, catalog_degraded */
  tokens(idOrName: string): Promise<SandboxTokens>;
  /** Returns the id of the sandbox with whose token the request was signed. */
  signerOf(signed: SignedFile): string | undefined;
  /** @throws AppError sandbox_already_exists, no_capacity, restore_failed */
  run(input: {
    request: RunSandboxRequest;
    templateId: string;
    effective: SandboxRequest;
    snapshot: DriverSnapshot;
    /** Generation of the template's replica on this node. */
    generation?: number;
    startedBy?: Pick<SandboxInfo, "started_by" | "token_id">;
    signal?: AbortSignal;
  }): Promise<SandboxInfo>;
  /**
   * @param by who requested the removal
   * @throws AppError sandbox_not_found
   */
  remove(sandboxId: string, by?: string): Promise<void>;
  /** @throws AppError sandbox_not_found, wrong_status */
  setTimeout(sandboxId: string, request: SandboxTimeoutRequest): Promise<SandboxInfo>;
  /**
   * Saves the sandbox with its memory, and ends its process. After a failure the sandbox keeps
   * running.
   * @throws AppError sandbox_not_found, wrong_status, disk_space_low, snapshot_failed,
   *   driver_unsupported
   */
  pause(sandboxId: string): Promise<SandboxInfo>;
  /**
   * Lets a paused sandbox continue.
   * @throws AppError sandbox_not_found, wrong_status, no_capacity, restore_failed,
   *   driver_unsupported
   */
  resume(sandboxId: string, request?: ResumeSandboxRequest): Promise<ResumedSandbox>;
  /**
   * Call this before using what runs in a sandbox. Resumes a paused one with `auto_resume`, and
   * does nothing for others.
   * @throws AppError sandbox_not_found, and as `resume`
   */
  wake(idOrName: string): Promise<void>;
  /**
   * Starts copies of a running sandbox. Copies fail independently.
   * @throws AppError sandbox_not_found, wrong_status, no_capacity, snapshot_failed,
   *   driver_unsupported
   */
  fork(sandboxId: string, request: ForkSandboxRequest): Promise<readonly ForkedSandbox[]>;
  /**
   * Returns a running sandbox and the request that started it.
   * @throws AppError sandbox_not_found, wrong_status, sandbox_unavailable
   */
  running(sandboxId: string): { info: SandboxInfo; spec: SandboxRequest };
  /**
   * Snapshots the sandbox into `dir`. The sandbox continues to run in any case. See the driver for
   * `sync`.
   * @throws AppError sandbox_not_found, snapshot_failed
   */
  snapshot(
    input: { sandboxId: string; snapshotId: string; dir: string; sync?: boolean },
    options: { signal: AbortSignal; onStep?: (step: string) => void },
  ): Promise<DriverSnapshot>;
  /**
   * Restores the sandbox from a snapshot. Until that has succeeded it runs as before, and both
   * snapshots have a ref.
   * @throws AppError sandbox_not_found, snapshot_not_found, snapshot_deleting, restore_failed
   */
  rollback(
    input: {
      sandboxId: string;
      snapshotId: string;
      snapshot: DriverSnapshot;
      generation: number;
    },
    options: { signal: AbortSignal; onRestored: () => Promise<void> },
  ): Promise<SandboxInfo>;
  /**
   * Replaces the rules for what a running sandbox may reach.
   * @throws AppError sandbox_not_found, wrong_status, sandbox_unavailable, driver_unsupported
   */
  setNetwork(sandboxId: string, network: NetworkConfig): Promise<SandboxInfo>;
  /** @throws AppError sandbox_not_found */
  measure(idOrName: string): Promise<SandboxStats>;
  uses(templateId: string): boolean;
  /** Reports whether a sandbox uses that generation of the template's replica. */
  runsOn(templateId: string, generation: number): boolean;
  /**
   * Updates all sandboxes: those whose process has exited become STOPPED, others may get a note.
   */
  refresh(): Promise<void>;
  /**
   * Call this at the start. Adopts running sandboxes, undoes interrupted starts, and forgets
   * sandboxes that left nothing.
   */
  recover(): Promise<void>;
  /**
   * Stops pausing, resuming and ending sandboxes, which the next daemon continues. Those that are
   * being paused keep running.
   */
  close(): Promise<void>;
}
