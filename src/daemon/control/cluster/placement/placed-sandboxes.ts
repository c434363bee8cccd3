/** The service for sandboxes as the API has it: in front of the scheduler, moves and absent nodes. */
import {
  toSandboxInfo,
  withContainerSize,
  type SandboxService,
  type RunSandboxRequest,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import type { LocalSandboxService } from "../../lifecycle/sandbox-service.ts";
import { planNetworks } from "../../networks/network-starts.ts";
import type { Durability } from "../../ownership/copies/durability.ts";
import { toOrder, type Moves } from "../../ownership/moves/moves.ts";
import type { AdmittedWork } from "../../scheduler/admitted-work.ts";
import type { LocalStarts } from "../../scheduler/local-starts.ts";
import type { Scheduler } from "../../scheduler/start.ts";

interface PlacedDeps extends NodeDeps<"records" | "nodes"> {
  readonly local: LocalSandboxService;
  readonly scheduler: Scheduler;
  readonly admitted: AdmittedWork;
  readonly starts: Pick<LocalStarts, "onMonitoredStart">;
  readonly moves: Pick<Moves, "moveSandbox">;
  readonly durability: Pick<Durability, "absentDeletions" | "lostSandboxes">;
  /** Warns of the options that an agent of that version ignores. */
  readonly withIgnoredOptions: (
    sandbox: SandboxInfo,
    request: RunSandboxRequest,
    agentVersion: string,
  ) => SandboxInfo;
}

export function createPlacedSandboxes(deps: PlacedDeps): SandboxService {
  const { nodes, local, scheduler, admitted, starts, moves, durability, withIgnoredOptions } = deps;
  const { absentDeletions } = durability;
  return {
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
        ? await planNetworks(deps, given, context)
        : { request: given };
      const sized = withContainerSize(request, () =>
        nodes.all().filter(({ healthy, drained }) => healthy && !drained),
      );
      const started = await scheduler.run(sized, context, { ...options, preferredNode });
      const node = nodes.get(started.node_id);
      return node === undefined
        ? started
        : withIgnoredOptions(started, request, node.agent_version);
    },
    fork: (...input) => admitted.admit("sandboxes", () => local.fork(...input)),
    move: (id, request, context) => moves.moveSandbox(id, toOrder(request, context)),
    recover: (id, request) => durability.lostSandboxes.recover(id, request),
    onMonitoredStart: (listener) => starts.onMonitoredStart(listener),
  };
}
