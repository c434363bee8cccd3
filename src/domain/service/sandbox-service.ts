/** Starts, changes and deletes this node's sandboxes, and lists those of all nodes. */
import type { EgressChange } from "../guest/egress/egress-change.ts";
import type { EgressRules, EgressUpdate, LoggedRequest } from "../guest/egress/egress.ts";
import type { CheckedRequest, RequestCheck } from "../guest/egress/egress-proxy.ts";
import type { RecoveredSandbox, RecoverRequest } from "../sandbox/durable.ts";
import type { CallContext } from "../access/call-context.ts";
import type { DriverCapability } from "../guest/driver/capabilities.ts";
import type { NetworkChange } from "../base/network-schema.ts";
import type { SandboxStats } from "../guest/resources/sandbox-stats.ts";
import type { ResizeSandboxRequest } from "../sandbox/guest-size.ts";
import type { SandboxSummary } from "../sandbox/inventory.ts";
import type { MovedSandbox, MoveRequest } from "../sandbox/move.ts";
import type { SandboxFilter, SandboxPage, SummaryFilter } from "../sandbox/sandbox-list.ts";
import type {
  ForkSandboxRequest,
  ForkedSandbox,
  PauseSandboxRequest,
  ResumeSandboxRequest,
  ResumedSandbox,
  RunSandboxRequest,
  SandboxSettings,
  StartSandboxRequest,
  StopSandboxRequest,
} from "../sandbox/sandbox-requests.ts";
import type { SandboxInfo, SandboxTimeoutRequest } from "../sandbox/sandbox.ts";

/** What only the fork of a whole network adds to the fork of each member. */
export interface NetworkFork {
  /** Of the copies. */
  readonly ids?: readonly string[] | undefined;
  /** The peers are copied too, so that the connections to them continue. */
  readonly keepsPeers?: boolean;
}

/**
 * With `e2b`, a lone allow list denies nothing, a removal of all network rules keeps those of the
 * template, and new HTTP rules take the place of all rules that set headers.
 */
export type RuleDialect = "e2b";

/** What a dialect needs from a start, besides what its client has requested. */
export interface StartOptions {
  /** What the node's driver must be able to do. */
  readonly capabilities?: readonly DriverCapability[];
  /** The only nodes that may start the sandbox. */
  readonly among?: readonly string[] | undefined;
  /** Tried first, if it fits. */
  readonly preferredNode?: string | undefined;
  /** The result has the sandbox's tokens, which only its node knows. */
  readonly withTokens?: boolean;
  /** The sandbox's node calls its listeners of `onMonitoredStart`. */
  readonly isMonitored?: boolean;
  readonly dialect?: RuleDialect;
}

/** A sandbox after a change of its HTTP rules or its proxy. */
export type ChangedEgress = SandboxInfo & { readonly removed: EgressRules };

export interface SandboxService {
  /**
   * This node's sandboxes, without deleted ones.
   * @param idOrName lets it leave out the sandboxes that this does not mean, and take constant time
   */
  listLocal(idOrName?: string): readonly SandboxInfo[];
  /** Newest first. @throws AppError invalid_request */
  list(filter?: SandboxFilter): Promise<SandboxPage>;
  /**
   * The existing sandboxes of all nodes as this node last heard of them, in no order. Sends no
   * request, and takes constant time for each of `ids`.
   */
  listSummaries(filter: SummaryFilter): readonly SandboxSummary[];
  /**
   * A sandbox of this node by its id or name.
   * @param options.all also one that was deleted within the last day
   * @param options.unreachable also one that `delete` takes although its node is down
   * @throws AppError sandbox_not_found
   */
  get(idOrName: string, options?: { all?: boolean; unreachable?: boolean }): SandboxInfo;
  /** Measures what the sandbox uses now. @throws AppError sandbox_not_found */
  stats(idOrName: string): Promise<SandboxStats>;
  /**
   * Starts a sandbox on the node that the scheduler chooses.
   * @throws AppError template_not_found, template_has_no_ready_replica, sandbox_already_exists,
   *   no_capacity, node_not_found, restore_failed; wire_invalid if it may have been started
   */
  run(
    request: RunSandboxRequest,
    context: CallContext,
    options?: StartOptions,
  ): Promise<SandboxInfo>;
  /** Reports sandboxes that start on this node with `isMonitored`, whichever node was asked. */
  onMonitoredStart(listener: (sandbox: SandboxInfo) => void): void;
  /**
   * Also deletes a sandbox whose node is down, which needs a quorum.
   * @param options.volumes whether its anonymous volumes are deleted as well
   * @throws AppError sandbox_not_found
   */
  delete(id: string, context: CallContext, options?: { readonly volumes?: boolean }): Promise<void>;
  /** Waits until the node has tried to delete the anonymous volumes of a deleted sandbox. */
  awaitCleanup(sandboxId: string): Promise<void>;
  /**
   * Saves a sandbox, by default with its memory, and ends its process.
   * @throws AppError sandbox_not_found; wrong_status, also when it is paused already;
   *   disk_space_low, snapshot_failed, driver_unsupported
   */
  pause(id: string, request: PauseSandboxRequest, context: CallContext): Promise<SandboxInfo>;
  /**
   * Resumes a paused sandbox. For a running sandbox it only extends the timeout.
   * @throws AppError sandbox_not_found, wrong_status, no_capacity, restore_failed,
   *   driver_unsupported
   */
  resume(id: string, request: ResumeSandboxRequest, context: CallContext): Promise<ResumedSandbox>;
  /**
   * Ends a sandbox's processes, and keeps its disk. Does nothing if it is stopped.
   * @throws AppError sandbox_not_found, wrong_status, sandbox_unavailable, driver_unsupported
   */
  stop(id: string, request: StopSandboxRequest, context: CallContext): Promise<SandboxInfo>;
  /**
   * Boots a stopped sandbox from its disk. After a failure it stays stopped, with its disk.
   * In a running sandbox, starts the main command if that is pending.
   * @throws AppError sandbox_not_found, wrong_status, no_capacity, disk_space_low, volume_in_use,
   *   volume_not_found, restore_failed, driver_unsupported
   */
  start(id: string, request: StartSandboxRequest, context: CallContext): Promise<SandboxInfo>;
  /**
   * Starts copies of a running sandbox on its node. Each copy can fail independently.
   * @throws AppError sandbox_not_found, wrong_status, no_capacity, snapshot_failed,
   *   driver_unsupported
   */
  fork(
    id: string,
    request: ForkSandboxRequest & NetworkFork,
    context: CallContext,
  ): Promise<readonly ForkedSandbox[]>;
  /**
   * Changes the processors of a running sandbox, or gives it more memory.
   * @throws AppError sandbox_not_found, wrong_status, size_unavailable, quota_exceeded,
   *   no_capacity, sandbox_unavailable, driver_unsupported
   */
  resize(id: string, request: ResizeSandboxRequest, context: CallContext): Promise<SandboxInfo>;
  /**
   * Moves a running, paused or stopped sandbox of this node to another node, with its volumes.
   * @throws AppError sandbox_not_found, wrong_status, move_in_progress, volume_in_use, move_failed,
   *   and why no node fits: it stays here then. no_quorum: it is on either node afterwards
   */
  move(id: string, request: MoveRequest, context: CallContext): Promise<MovedSandbox>;
  /**
   * Gives a durable sandbox of a lost node to another node, as of its latest checkpoint.
   * @throws AppError sandbox_not_found, wrong_status, no_quorum, and why no node fits.
   *   peer_unreachable: it may have run on after the checkpoint, and the loss is not accepted
   */
  recover(id: string, request: RecoverRequest, context: CallContext): Promise<RecoveredSandbox>;
  /** @throws AppError sandbox_not_found, sandbox_already_exists, driver_unsupported */
  changeSettings(id: string, settings: SandboxSettings): Promise<SandboxInfo>;
  /** Changes when the sandbox ends. @throws AppError sandbox_not_found, wrong_status */
  setTimeout(id: string, request: SandboxTimeoutRequest): Promise<SandboxInfo>;
  /** Replaces `delete_after_s`, which counts from now at the earliest. @throws AppError sandbox_not_found */
  setDeleteAfter(id: string, seconds: number | undefined): Promise<SandboxInfo>;
  /**
   * Changes the rules for what a running sandbox may reach. A request without any field removes
   * the rules.
   * @throws AppError invalid_request, sandbox_not_found, wrong_status, sandbox_unavailable,
   *   driver_unsupported
   */
  setNetwork(
    id: string,
    change: NetworkChange,
    context: CallContext,
    dialect?: RuleDialect,
  ): Promise<SandboxInfo>;
  /**
   * Adds to the HTTP rules of a running sandbox, or sets its upstream proxy. An empty list removes
   * the rules, and a request without any field also the proxy.
   * @throws AppError secret_not_found, forbidden, driver_unsupported
   */
  setEgress(
    id: string,
    update: EgressUpdate,
    context: CallContext,
    dialect?: RuleDialect,
  ): Promise<ChangedEgress>;
  /** Like `setEgress`, for single rules. */
  changeEgress(id: string, change: EgressChange, context: CallContext): Promise<ChangedEgress>;
  /** Says whether a request of the sandbox would pass. @throws AppError driver_unsupported */
  checkRequest(id: string, request: CheckedRequest): Promise<RequestCheck>;
  /** Lists the latest requests that the proxy has read, oldest first. */
  listRequests(id: string): Promise<readonly LoggedRequest[]>;
}
