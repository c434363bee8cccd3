/**
 * Starts a sandbox on a node that can take it. Every start comes here, whatever its dialect. It
 * reads only this node's catalog and asks single members, so it needs no quorum.
 */
import {
  ANY_NODE,
  AppError,
  type CallContext,
  type Candidate,
  type DriverCapability,
  type ErrorCode,
  type OwnStart,
  type PlacementNeeds,
  type RunSandboxRequest,
  type SandboxInfo,
  type SandboxRequest,
  type StartOptions,
  assertNetworkChange,
  assertNoProblems,
  choosesSize,
  closeAllowList,
  findCommonestNode,
  fitsNode,
  hasMemory,
  hasRestartPolicy,
  isAppError,
  labelProblems,
  leastLoaded,
  listVolumeNames,
  placementError,
  readPlatform,
  sampleNodes,
  withoutFields,
} from "../../../domain/index.ts";
import { withServedLabel } from "../../../migrations/sandboxes/served-label.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Candidates } from "./candidates.ts";
import { noMemoryError, type Loads } from "./loads.ts";
import { type ListMembers, assertFieldsKnown, limitToRuleChangers } from "./new-fields.ts";
import type { StartOnNode } from "./scheduler-rpc.ts";

/** What the scheduler asks about the templates and volumes that a request names. */
export interface StartLookups {
  /**
   * Returns the id of a template or snapshot that the caller may run.
   * @throws AppError template_not_found, forbidden
   */
  readonly findTemplate: (idOrName: string, context: CallContext) => string;
  /** Returns the stored request of a template or snapshot. */
  readonly readRequest: (templateId: string) => SandboxRequest | undefined;
  /** @throws AppError as `TemplateService.resolve`, if no node can run the template */
  readonly assertUsable: (templateId: string, start: OwnStart) => void;
  /**
   * Returns `named`, or else this node, for a volume that no node has. `named` also decides between
   * duplicates, and takes a lost volume over.
   */
  readonly findVolumeNode: (name: string, context: CallContext, named?: string) => Promise<string>;
  /** Returns undefined for a volume that no responding node has. */
  readonly locateVolume: (name: string, context: CallContext) => Promise<string | undefined>;
}

export interface SchedulerDeps extends NodeDeps<"nodeId" | "random" | "log"> {
  readonly candidates: Candidates;
  readonly loads: Loads;
  readonly lookups: StartLookups;
  readonly listMembers: ListMembers;
  readonly startOn: StartOnNode;
  /** @throws AppError daemon_draining */
  readonly refuseWhenDraining: () => void;
}

/** A checked request, with the id of its template and without the name of a node. */
interface StartPlan {
  readonly request: RunSandboxRequest;
  readonly needs: PlacementNeeds;
  readonly prefersThisNode: boolean;
  /** The node that has most of the volumes of `mounts`. */
  readonly mountsNode?: string | undefined;
}

/** Errors of a node that has started nothing, after which another node may succeed. */
const REFUSALS: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "no_capacity",
  "size_unavailable",
  "template_has_no_ready_replica",
  "template_stale_needs_redo",
  "driver_unavailable",
  "driver_unsupported",
  "guest_assets_missing",
  "disk_space_low",
  "storage_not_writable",
  "catalog_degraded",
  "catalog_unavailable",
  "daemon_draining",
  "too_many_requests",
  "peer_unreachable",
  "fetch_failed",
]);
/** Errors of a start that was undone. The cause may be the node or the template. */
const FAILURES: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "restore_failed",
  "driver_failed",
  "guest_boot_failed",
  "snapshot_failed",
]);
/** Errors of a node from which a volume has moved since the plan was made. */
const MISSING_VOLUME: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  "volume_not_found",
  "volume_elsewhere",
]);
const MAX_PLANS = 4;
/** A broken template must not be tried on every node. */
const MAX_FAILURES = 3;

/** Nodes that are compared. */
const CHOICES = 2;
/** When none of them has memory, the cluster is nearly full, and the next sample is larger. */
const SAMPLE_GROWTH = 4;

const hasCode = (error: unknown, codes: ReadonlySet<ErrorCode>): error is AppError =>
  isAppError(error) && codes.has(error.code);

function neededCapabilities(request: RunSandboxRequest, options: StartOptions): DriverCapability[] {
  return [
    ...(options.capabilities ?? []),
    // A sandbox without its template's command is for commands that a client starts.
    ...(request.idle === true || request.networks || request.egress
      ? (["guestAccess"] as const)
      : []),
    ...(request.on_timeout === "pause" ? (["pause"] as const) : []),
    ...(request.boot === true ? (["bootSnapshot"] as const) : []),
    ...(hasRestartPolicy(request) ? (["restartPolicy"] as const) : []),
    ...(request.disk_sync === undefined ? [] : (["diskSync"] as const)),
    ...(choosesSize(request) ? (["resize"] as const) : []),
    ...((request.sleep_after_s ?? 0) > 0 ? (["sleep"] as const) : []),
    ...(request.durable === true || request.checkpoint_every_s ? (["move"] as const) : []),
    ...(listVolumeNames(request).length > 0 ? (["volumes"] as const) : []),
  ];
}

export class Scheduler {
  readonly #deps: SchedulerDeps;

  constructor(deps: SchedulerDeps) {
    this.#deps = deps;
  }

  /**
   * Plans and starts. If the request's volumes move meanwhile, the start follows them.
   * @throws AppError as `SandboxService.run`
   */
  async run(
    request: RunSandboxRequest,
    context: CallContext,
    options: StartOptions,
  ): Promise<SandboxInfo> {
    let plan = await this.#plan(request, context, options);
    for (let plans = 1; ; plans++) {
      try {
        return await this.#start(plan, context, options);
      } catch (error) {
        const hasVolumes = (request.volumes ?? []).length > 0;
        if (!hasVolumes || !hasCode(error, MISSING_VOLUME) || plans === MAX_PLANS) throw error;
        const { nodeId: tried } = plan.needs;
        plan = await this.#plan(request, context, options);
        if (plan.needs.nodeId === tried) throw error;
      }
    }
  }

  /** @throws AppError invalid_request, volume_elsewhere, and as `findTemplate` */
  async #plan(
    { node, node_labels = {}, ...request }: RunSandboxRequest,
    context: CallContext,
    options: StartOptions,
  ): Promise<StartPlan> {
    const { nodeId: self, lookups, refuseWhenDraining } = this.#deps;
    refuseWhenDraining();
    assertNoProblems(labelProblems(request.labels));
    if (request.network !== undefined) assertNetworkChange(request.network, "/network");
    if (hasRestartPolicy(request) && request.delete_when !== undefined) {
      assertNoProblems([{ pointer: "/restart", detail: "cannot be combined with delete_when" }]);
    }
    const template_id = lookups.findTemplate(request.template_id, context);
    const template = lookups.readRequest(template_id);
    assertFieldsKnown(request, template, this.#deps.listMembers);
    const platform = this.#deps.candidates.checkArchitecture(template_id, readPlatform(request));
    const named = node === ANY_NODE ? undefined : node === "self" ? self : node;
    const nodeId = await this.#nodeWithVolumes(request, named, context);
    const network = options.dialect === "e2b" ? request.network : closeAllowList(request.network);
    const among = limitToRuleChangers(
      { request, template, nodeId, among: options.among },
      this.#deps.listMembers,
    );
    const { project } = context.caller ?? {};
    if (nodeId !== undefined && among?.includes(nodeId) === false) {
      const text = `the volumes are on node ${nodeId}, but the request allows only ${among.join(", ")}`;
      throw new AppError("volume_elsewhere", text, { meta: { node_id: nodeId } });
    }
    return {
      // The sandbox keeps the labels for its moves.
      request: {
        // The default restart policy is not stored.
        ...withoutFields(withServedLabel(request, this.#deps.listMembers), "restart", "platform"),
        ...(platform !== undefined && { platform }),
        ...(hasRestartPolicy(request) && { restart: request.restart }),
        ...(network !== undefined && { network }),
        template_id,
        ...(Object.keys(node_labels).length > 0 && { node_labels }),
      },
      needs: {
        capabilities: neededCapabilities(request, options),
        isOfProject: project !== undefined,
        labels: node_labels,
        nodeId,
        among,
      },
      prefersThisNode: nodeId === undefined ? node === undefined : nodeId === self,
      mountsNode: nodeId === undefined ? await this.#findMountsNode(request, context) : undefined,
    };
  }

  async #start(plan: StartPlan, context: CallContext, options: StartOptions): Promise<SandboxInfo> {
    const { candidates, nodeId: self, log } = this.#deps;
    const { request, needs } = plan;
    const refusals = new Map<string, AppError>();
    const first =
      this.#findPreferred(plan, options) ??
      (plan.prefersThisNode && this.#mayTryHere(plan, options) ? self : undefined);
    if (first !== undefined) {
      try {
        return await this.#send(first, request, context, options);
      } catch (error) {
        const isOnlyChoice = needs.nodeId !== undefined || candidates.nodeIds().length === 1;
        if (isOnlyChoice || !hasCode(error, REFUSALS)) throw error;
        refusals.set(first, error);
      }
    }
    for (let failures = 0; ;) {
      const started = await this.#sendToBest(plan, refusals, (node) =>
        this.#send(node.nodeId, request, context, options).catch((error: unknown) => {
          const isFailure = hasCode(error, FAILURES) && ++failures < MAX_FAILURES;
          if (!isAppError(error) || !(isFailure || REFUSALS.has(error.code))) throw error;
          log.info("a node did not start a sandbox", { node_id: node.nodeId, code: error.code });
          refusals.set(node.nodeId, error);
          // A node that is too small for this sandbox is as good as ever for others.
          if (error.code !== "size_unavailable") candidates.avoid(node.nodeId);
          return undefined;
        }),
      );
      if (started !== undefined) return started;
    }
  }

  #findPreferred(plan: StartPlan, options: StartOptions): string | undefined {
    const { request, needs, mountsNode } = plan;
    const preferredNode = mountsNode ?? options.preferredNode;
    if (preferredNode === undefined || needs.nodeId !== undefined) return undefined;
    const { candidates, random } = this.#deps;
    const describe = (nodeId: string) =>
      candidates.describe(nodeId, request.template_id, request.platform);
    const [node] = sampleNodes({ nodeIds: [preferredNode], describe, needs, count: 1, random });
    if (this.#findsKvmElsewhere(node, plan)) return undefined;
    return node?.nodeId;
  }

  /** True if the node would emulate the sandbox, and a node with KVM fits. */
  #findsKvmElsewhere(node: Candidate | undefined, { request, needs }: StartPlan): boolean {
    if (node?.yieldsToKvm !== true || needs.nodeId !== undefined) return false;
    const { candidates, random } = this.#deps;
    const describe = (nodeId: string) =>
      candidates.describe(nodeId, request.template_id, request.platform);
    const [best] = sampleNodes({
      nodeIds: candidates.nodeIds(),
      describe,
      needs,
      count: 1,
      random,
    });
    return best?.yieldsToKvm === false;
  }

  /** The node's own checks are more recent than its facts, and their errors say more. */
  #mayTryHere(plan: StartPlan, { capabilities = [] }: StartOptions): boolean {
    const { request, needs } = plan;
    const { candidates, nodeId } = this.#deps;
    const isAnyNode = Object.keys(needs.labels).length === 0 && needs.among === undefined;
    const self = candidates.describe(nodeId, request.template_id, request.platform);
    if (self?.isEmulated === true && needs.nodeId === undefined) return false;
    if (needs.isOfProject === true && self?.projectRefusal !== undefined) return false;
    if (this.#findsKvmElsewhere(self, plan)) return false;
    if (capabilities.length === 0 && isAnyNode) return true;
    return self !== undefined && fitsNode(self, needs);
  }

  /**
   * Chooses among the nodes that have not refused, and adds those that are full or silent.
   * @throws AppError when no node is left
   */
  async #sendToBest<T>(
    { request: { template_id, boot, platform }, needs }: StartPlan,
    refusals: Map<string, AppError>,
    send: (node: Candidate) => Promise<T>,
  ): Promise<T> {
    const { candidates, loads, lookups, random, nodeId: self } = this.#deps;
    const describe = (nodeId: string) =>
      refusals.has(nodeId) ? undefined : candidates.describe(nodeId, template_id, platform);
    for (let count = CHOICES; ; count *= SAMPLE_GROWTH) {
      const sample = sampleNodes({ nodeIds: candidates.nodeIds(), describe, needs, count, random });
      const [first] = sample;
      if (first === undefined) {
        if (needs.nodeId === undefined) lookups.assertUsable(template_id, { boot });
        throw placementError(template_id, candidates.all(template_id, platform), needs, refusals);
      }
      if (sample.length === 1 && first.nodeId === self) return send(first);
      const nodeIds = sample.map(({ nodeId }) => nodeId);
      const reports = await loads.collect(nodeIds, template_id);
      const current = reports.current();
      for (const [nodeId, error] of reports.errors) refusals.set(nodeId, error);
      for (const [nodeId, load] of current) {
        if (hasMemory(load)) continue;
        refusals.set(nodeId, noMemoryError(nodeId, load));
        candidates.avoid(nodeId);
      }
      const cold = new Set(sample.flatMap(({ nodeId, isCold }) => (isCold ? [nodeId] : [])));
      const best = leastLoaded(current, cold);
      const chosen = sample.find(({ nodeId }) => nodeId === best);
      if (chosen !== undefined) return send(chosen);
    }
  }

  async #send(
    nodeId: string,
    request: RunSandboxRequest,
    context: CallContext,
    options: StartOptions,
  ): Promise<SandboxInfo> {
    const { loads, startOn } = this.#deps;
    context.signal?.throwIfAborted();
    loads.noteStart(nodeId);
    return startOn(nodeId, request, context, options);
  }

  async #findMountsNode(
    { mounts }: RunSandboxRequest,
    context: CallContext,
  ): Promise<string | undefined> {
    const found = await Promise.all(
      listVolumeNames({ mounts }).map((name) => this.#deps.lookups.locateVolume(name, context)),
    );
    return findCommonestNode(found.filter((nodeId) => nodeId !== undefined));
  }

  /**
   * Returns the node of the request's volumes, or else the named node.
   * @throws AppError volume_elsewhere
   */
  async #nodeWithVolumes(
    { volumes = [] }: RunSandboxRequest,
    named: string | undefined,
    context: CallContext,
  ): Promise<string | undefined> {
    let wanted = named;
    for (const { name } of volumes) {
      const node_id = await this.#deps.lookups.findVolumeNode(name, context, wanted);
      wanted ??= node_id;
      if (node_id === wanted) continue;
      const why = named === undefined ? `${volumes[0]?.name} is on` : "the request names";
      const text = `the volume ${name} is on node ${node_id}, but ${why} node ${wanted}`;
      throw new AppError("volume_elsewhere", text, { meta: { node_id } });
    }
    return wanted;
  }
}
