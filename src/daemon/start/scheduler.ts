/** The part of the composition root that puts the scheduler in front of this node's sandboxes. */
import type {
  NodeContents,
  SandboxService,
  TemplateService,
  VolumeService,
} from "../../domain/index.ts";
import { createPlacedVolumes } from "../control/cluster/placement/placed-volumes.ts";
import { createStartLookups } from "../control/cluster/placement/start-lookups.ts";
import { LocalStarts, type HostLoad } from "../control/lifecycle/local-starts.ts";
import { createSandboxService } from "../control/lifecycle/sandbox-service.ts";
import type { Durability } from "../control/ownership/copies/durability.ts";
import type { Moves } from "../control/ownership/moves/moves.ts";
import { SandboxTraces, type AwaitResponse } from "../control/lifecycle/sandbox-traces.ts";
import type { AdmittedWork } from "../control/scheduler/admitted-work.ts";
import { Candidates } from "../control/scheduler/candidates.ts";
import { Loads } from "../control/scheduler/loads.ts";
import { createReadContents, type ReadContents } from "../control/scheduler/node-contents.ts";
import { createSchedulerRpc, type SchedulerRpc } from "../control/scheduler/scheduler-rpc.ts";
import { Scheduler } from "../control/scheduler/start.ts";
import { withIgnoredOptions } from "../../runtime/old-guests/index.ts";
import type { Lifecycle } from "./lifecycle.ts";
import type { Runtime } from "./runtime.ts";
import type { State } from "./state.ts";

interface SchedulingDeps {
  readonly admitted: AdmittedWork;
  readonly moves: Moves;
  readonly durability: Durability;
  readonly lifecycle: Pick<Lifecycle, "starts" | "containerVolumes">;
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
  const { starts, containerVolumes } = given.lifecycle;
  const { volumeService, sandboxRpc, cleanupPlans, egress, requestLog } = runtime;
  const traces = tracer && new SandboxTraces(tracer, runtime.sandboxes);
  const localStarts = new LocalStarts({
    starts,
    containerVolumes,
    traces,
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
    starts: localStarts,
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
    lookups,
    startOn: rpc.start,
    listMembers: () => nodes.all(),
    refuseWhenDraining,
  });
  const sandboxes = createSandboxService({
    records,
    nodes,
    sandboxes: runtime.sandboxes,
    sandboxRpc,
    cleanupPlans,
    egress,
    requestLog,
    moves,
    durability,
    starts,
    containerVolumes,
    localStarts,
    scheduler,
    refuseWhenDraining,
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
  const contents = createReadContents({
    catalog,
    records,
    transport,
    members,
    nodes,
    inventory,
    listLocal: () => sandboxes.listLocal(),
    starts: admitted,
    evacuation: moves.evacuation,
    leaving,
  });
  return {
    sandboxes,
    volumes,
    contents,
    fetchLoad: rpc.load,
    awaitResponse: traces?.awaitResponse,
  };
}
