/** The part of the composition root that puts the scheduler in front of this node's sandboxes. */
import {
  assertMayRun,
  isAppError,
  qualifiedName,
  toSandboxInfo,
  type NodeContents,
  type SandboxService,
  type TemplateService,
  type VolumeService,
  withContainerSize,
  withIgnoredOptions,
} from "../../domain/index.ts";
import { planNetworks } from "../control/networks/network-starts.ts";
import type { Durability } from "../control/ownership/copies/durability.ts";
import { toOrder, type Moves } from "../control/ownership/moves/moves.ts";
import { countHandovers } from "../control/replicas/only-copies.ts";
import type { LocalSandboxService } from "../control/sandboxes/sandbox-service.ts";
import { traceSandboxes, type AwaitResponse } from "../control/sandboxes/sandbox-traces.ts";
import { Candidates } from "../control/scheduler/candidates.ts";
import { Loads } from "../control/scheduler/loads.ts";
import { LocalStarts, type HostLoad } from "../control/scheduler/local-starts.ts";
import { createReadContents, type ReadContents } from "../control/scheduler/node-contents.ts";
import { placeVolume } from "../control/scheduler/place-volume.ts";
import { createSchedulerRpc } from "../control/scheduler/scheduler-rpc.ts";
import { Scheduler } from "../control/scheduler/start.ts";
import { idOfTemplateOrSnapshot } from "../control/snapshots/snapshot-names.ts";
import { templateNames } from "../control/templates/template-names.ts";
import { isEarlierAgent } from "../runtime/guest/guest-agent.ts";
import type { BucketWork } from "./bucket.ts";
import { forModule } from "./deps.ts";
import { createDurability } from "./durability.ts";
import { createMoves } from "./moves.ts";
import type { Runtime } from "./runtime.ts";
import type { State } from "./state.ts";

interface SchedulingDeps {
  readonly bucket: BucketWork | undefined;
  readonly local: LocalSandboxService;
  readonly templates: Pick<TemplateService, "get" | "resolve">;
  readonly host: HostLoad;
  readonly leaving: () => NodeContents["leaving"];
  /** @throws AppError daemon_draining */
  readonly refuseWhenDraining: () => void;
}

export interface Scheduling {
  readonly sandboxes: SandboxService;
  readonly volumes: VolumeService;
  readonly contents: ReadContents;
  readonly moves: Moves;
  readonly durability: Durability;
  readonly awaitResponse: AwaitResponse | undefined;
}

export function createScheduling(
  state: State,
  runtime: Runtime,
  { local: untraced, templates, host, refuseWhenDraining, bucket, leaving }: SchedulingDeps,
): Scheduling {
  const { clock, tracer, catalog, nodes, members, liveness, nodeId } = state;
  const { service: local, awaitResponse } = traceSandboxes(tracer, untraced, runtime.sandboxes);
  const starts = new LocalStarts({
    nodeId,
    local,
    volumes: runtime.volumeService,
    refuseWhenDraining,
    sandboxes: runtime.sandboxes,
    memory: runtime.memory,
    host,
    isDrained: () => members.isDrained(nodeId),
  });
  const rpc = createSchedulerRpc({
    ...state,
    starts,
    onNodeLost: (wanted, listener) =>
      nodes.onChange((changed) => {
        if (!members.has(wanted) || (changed === wanted && !liveness.isUp(wanted))) listener();
      }),
  });
  const candidates = new Candidates(state);
  const scheduler = new Scheduler({
    ...forModule(state, "scheduler"),
    candidates,
    loads: new Loads({ fetchLoad: rpc.load, clock, onSilent: (id) => candidates.avoid(id) }),
    startOn: (target, request, context, options) => rpc.start(target, request, context, options),
    findTemplate(idOrName, { caller }) {
      const template_id = idOfTemplateOrSnapshot(state.records, templates, idOrName);
      assertMayRun(caller, () => templateNames(catalog, template_id));
      return template_id;
    },
    assertUsable(template_id, start) {
      try {
        templates.resolve({ template_id }, start);
      } catch (error) {
        // The scheduler's own error names the drained nodes.
        if (!isAppError(error, "no_capacity")) throw error;
      }
    },
    findVolumeNode: async (name, { caller }, named) =>
      (await durability.lostVolumes.findNode(
        runtime.volumeService,
        qualifiedName(caller?.project, name),
        named,
      )) ?? nodeId,
    locateVolume: (name, { caller }) =>
      runtime.volumeService.find(qualifiedName(caller?.project, name)).then(
        ({ node_id, unreachable }) => (unreachable === true ? undefined : node_id),
        // The chosen node creates the volume, or reports the error.
        () => undefined,
      ),
    refuseWhenDraining,
  });
  const moves: Moves = createMoves(state, runtime, {
    starts,
    fetchLoad: rpc.load,
    findVolumeNode: (key) => durability.lostVolumes.findNode(runtime.volumeService, key, nodeId),
  });
  const durability = createDurability(state, runtime, moves, bucket);
  const { absentDeletions } = durability;
  const sandboxes: SandboxService = {
    ...local,
    get(id, options) {
      const absent = options?.unreachable === true ? absentDeletions.findSandbox(id) : undefined;
      return absent ? { ...toSandboxInfo(absent), unreachable: true } : local.get(id, options);
    },
    delete(id, ...rest) {
      const absent = absentDeletions.findSandbox(id);
      return absent ? absentDeletions.deleteSandbox(absent, ...rest) : local.delete(id, ...rest);
    },
    async run(given, context, options = {}) {
      const { request, preferredNode } = given.networks
        ? await planNetworks(state, given, context)
        : { request: given };
      const sized = withContainerSize(request, () =>
        nodes.all().filter(({ healthy, drained }) => healthy && !drained),
      );
      const started = await scheduler.start(
        await scheduler.plan(sized, context, options),
        context,
        {
          ...options,
          preferredNode,
        },
      );
      const node = nodes.get(started.node_id);
      return node && isEarlierAgent(node.agent_version)
        ? withIgnoredOptions(started, request)
        : started;
    },
    fork: (...input) => starts.admit("sandboxes", () => local.fork(...input)),
    move: (id, request, context) => moves.moveSandbox(id, toOrder(request, context)),
    recover: (id, request) => durability.lostSandboxes.recover(id, request),
    onMonitoredStart: (listener) => starts.onMonitoredStart(listener),
  };
  const volumes: VolumeService = {
    ...runtime.volumeService,
    delete(name, context, options) {
      const absent = absentDeletions.findVolume(name);
      return absent
        ? absentDeletions.deleteVolume(absent, options)
        : runtime.volumeService.delete(name, context, options);
    },
    recover: (name, request) =>
      durability.lostVolumes.recover(runtime.volumeService, name, request),
    move: (name, request, context) => moves.moveVolume(name, toOrder(request, context)),
    async create(request, context) {
      refuseWhenDraining();
      // The cluster may have a volume of that name.
      state.formation.assertTakesChanges(state.records);
      return placeVolume(
        { nodes, find: (name) => runtime.volumeService.find(name), createOn: rpc.createVolume },
        request,
        context,
      );
    },
  };
  const { listLocal } = local;
  const contents = createReadContents({
    ...state,
    countHandovers: () => countHandovers(state, nodes),
    listLocal,
    starts,
    evacuation: moves.evacuation,
    leaving,
  });
  return { sandboxes, volumes, contents, moves, durability, awaitResponse };
}
