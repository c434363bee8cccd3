/** The part of the composition root that puts the scheduler in front of this node's sandboxes. */
import type {
  NodeContents,
  SandboxService,
  TemplateService,
  VolumeService,
} from "../../domain/index.ts";
import { createPlacedSandboxes } from "../control/cluster/placement/placed-sandboxes.ts";
import { createPlacedVolumes } from "../control/cluster/placement/placed-volumes.ts";
import { createStartLookups } from "../control/cluster/placement/start-lookups.ts";
import type { LocalSandboxService } from "../control/lifecycle/sandbox-service.ts";
import type { Durability } from "../control/ownership/copies/durability.ts";
import type { Moves } from "../control/ownership/moves/moves.ts";
import { countHandovers } from "../control/replicas/image-handovers.ts";
import { traceSandboxes, type AwaitResponse } from "../control/lifecycle/sandbox-traces.ts";
import type { AdmittedWork } from "../control/scheduler/admitted-work.ts";
import { Candidates } from "../control/scheduler/candidates.ts";
import { Loads } from "../control/scheduler/loads.ts";
import { LocalStarts, type HostLoad } from "../control/scheduler/local-starts.ts";
import { createReadContents, type ReadContents } from "../control/scheduler/node-contents.ts";
import { createSchedulerRpc, type SchedulerRpc } from "../control/scheduler/scheduler-rpc.ts";
import { Scheduler } from "../control/scheduler/start.ts";
import { withIgnoredOptions } from "../../runtime/old-guests/index.ts";
import type { Runtime } from "./runtime.ts";
import type { State } from "./state.ts";

interface SchedulingDeps {
  readonly admitted: AdmittedWork;
  readonly moves: Moves;
  readonly durability: Durability;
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
  readonly fetchLoad: SchedulerRpc["load"];
  readonly awaitResponse: AwaitResponse | undefined;
}

export function createScheduling(
  state: State,
  runtime: Runtime,
  given: SchedulingDeps,
): Scheduling {
  const { log, clock, random, tracer, nodeId, catalog, records, transport } = state;
  const { members, liveness, nodes, catchUp, formation, inventory } = state;
  const { admitted, moves, durability, templates, host, leaving, refuseWhenDraining } = given;
  const { volumeService } = runtime;
  const { service: local, awaitResponse } = traceSandboxes(tracer, given.local, runtime.sandboxes);
  const starts = new LocalStarts({
    local,
    volumes: volumeService,
    admitted,
    sandboxes: runtime.sandboxes,
    memory: runtime.memory,
    host,
  });
  const rpc = createSchedulerRpc({
    clock,
    random,
    tracer,
    transport,
    members,
    catchUp,
    starts,
    onNodeLost: (wanted, listener) =>
      nodes.onChange((changed) => {
        if (!members.has(wanted) || (changed === wanted && !liveness.isUp(wanted))) listener();
      }),
  });
  const candidates = new Candidates({ clock, catalog, members, liveness });
  const lookups = createStartLookups({
    nodeId,
    catalog,
    records,
    templates,
    volumeService,
    durability,
  });
  const scheduler = new Scheduler({
    log: log.child({ module: "scheduler" }),
    random,
    nodeId,
    candidates,
    loads: new Loads({ fetchLoad: rpc.load, clock, onSilent: (id) => candidates.avoid(id) }),
    startOn: (target, request, context, options) => rpc.start(target, request, context, options),
    listMembers: () => nodes.all(),
    findVolumeNode: lookups.findVolumeNode,
    findTemplate: lookups.findTemplate,
    readRequest: lookups.readRequest,
    assertUsable: lookups.assertUsable,
    locateVolume: lookups.locateVolume,
    refuseWhenDraining,
  });
  const sandboxes = createPlacedSandboxes({
    records,
    nodes,
    admitted,
    moves,
    durability,
    local,
    starts,
    scheduler,
    withIgnoredOptions,
  });
  const volumes = createPlacedVolumes({
    records,
    nodes,
    formation,
    moves,
    durability,
    refuseWhenDraining,
    volumeService,
    createOn: rpc.createVolume,
  });
  const { listLocal } = local;
  const contents = createReadContents({
    catalog,
    transport,
    members,
    nodes,
    inventory,
    countHandovers: () => countHandovers({ catalog, records }, nodes),
    listLocal,
    starts: admitted,
    evacuation: moves.evacuation,
    leaving,
  });
  return { sandboxes, volumes, contents, fetchLoad: rpc.load, awaitResponse };
}
