/** Checks requests that start, change and delete this node's sandboxes, and lists sandboxes. */
import {
  AppError,
  assertMayRun,
  assertMayWorkIn,
  assertNetwork,
  assertNoProblems,
  labelProblems,
  selectSandboxes,
  withEnvironment,
  projectField,
  type SandboxInfo,
  type SandboxService,
  type TemplateService,
} from "../../../domain/index.ts";
import type { ReplicasWorker } from "../replicas/replicas.ts";
import type { SandboxRpc } from "./sandbox-rpc.ts";
import type { Sandboxes } from "./sandboxes.ts";
import type { NodeVolumes } from "../volumes/volume-service.ts";

export interface SandboxServiceDeps {
  readonly nodeId: string;
  /** The id, name and tags of a template. */
  readonly templateNames: (templateId: string) => readonly string[];
  readonly replicas: Pick<ReplicasWorker, "made">;
  readonly sandboxes: Sandboxes;
  readonly sandboxRpc: Pick<SandboxRpc, "find" | "list">;
  readonly templates: Pick<TemplateService, "resolve">;
  readonly volumeService: Pick<NodeVolumes, "assertHere">;
  /** @throws AppError daemon_draining */
  readonly refuseWhenDraining: () => void;
}

/** Its `run` starts the sandbox on this node. Only the scheduler calls it. */
export type LocalSandboxService = Omit<SandboxService, "onMonitoredStart">;

const findIn = (all: readonly SandboxInfo[], id: string): SandboxInfo | undefined =>
  all.find(({ sandbox_id }) => sandbox_id === id) ?? all.find(({ name }) => name === id);

export function createSandboxService(deps: SandboxServiceDeps): LocalSandboxService {
  const { replicas, sandboxes, sandboxRpc, refuseWhenDraining } = deps;
  const get: SandboxService["get"] = (id, { all = false } = {}) => {
    const found = findIn(sandboxes.list(), id) ?? (all ? findIn(sandboxes.ended(), id) : undefined);
    if (found !== undefined) return found;
    throw new AppError("sandbox_not_found", `sandbox ${JSON.stringify(id)} not found`);
  };
  /**
   * Two nodes that get a request at the same moment may still give out a name twice, and so may
   * nodes that do not reach each other.
   */
  const assertFree = async (name: string): Promise<void> => {
    const { location } = await sandboxRpc.find(name);
    if (location === undefined || location.isEnded) return;
    const what = `the name ${name} belongs to sandbox ${location.sandboxId} on node ${location.nodeId}`;
    throw new AppError("sandbox_already_exists", what);
  };
  return {
    ...sandboxes.lifecycle,
    get,
    listLocal: () => sandboxes.list(),
    async list(filter = {}) {
      if (filter.cluster === true) return sandboxRpc.list(filter);
      const ended = filter.all === true ? sandboxes.ended() : [];
      return selectSandboxes([...sandboxes.list(), ...ended], filter);
    },
    stats: (idOrName) => sandboxes.measure(idOrName),
    async run(request, context) {
      refuseWhenDraining();
      assertNoProblems(labelProblems(request.labels));
      const { network } = request;
      if (network !== undefined) assertNetwork(network, "/network");
      await deps.volumeService.assertHere(request.volumes ?? []);
      const chosen = deps.templates.resolve({
        template_id: request.template_id,
        preferred_node_id: deps.nodeId,
      });
      assertMayRun(context.caller, () => deps.templateNames(chosen.template_id));
      const made = replicas.made(chosen.template_id);
      if (made === undefined) {
        throw new AppError(
          "template_has_no_ready_replica",
          `template ${chosen.template_id} has no snapshot on this node`,
        );
      }
      if (request.name !== undefined) await assertFree(request.name);
      return sandboxes.run({
        request,
        templateId: chosen.template_id,
        effective: {
          ...withEnvironment(chosen.request, request.env),
          ...(network === undefined ? {} : { cube_network_config: network }),
        },
        startedBy: {
          started_by: context.actor,
          token_id: context.caller?.token_id,
          ...projectField(context.caller),
        },
        ...made,
        ...(context.signal === undefined ? {} : { signal: context.signal }),
      });
    },
    async delete(id, { actor, caller }) {
      if (caller !== undefined) assertMayWorkIn(caller, get(id));
      await sandboxes.remove(sandboxes.resolveId(id), actor);
    },
    async resume(id, request) {
      refuseWhenDraining();
      return sandboxes.lifecycle.resume(id, request);
    },
    async start(id, request) {
      refuseWhenDraining();
      return sandboxes.lifecycle.start(id, request);
    },
    async fork(id, request) {
      refuseWhenDraining();
      return sandboxes.fork(sandboxes.resolveId(id), request);
    },
    async setNetwork(id, network) {
      assertNetwork(network);
      return sandboxes.setNetwork(sandboxes.resolveId(id), network);
    },
  };
}
