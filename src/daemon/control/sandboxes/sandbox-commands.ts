/** Handles requests that start, change and end sandboxes of this node. */
import {
  AppError,
  assertMayRun,
  assertMayWorkIn,
  assertNetwork,
  assertNoProblems,
  isAppError,
  labelProblems,
  withEnvironment,
  type Queries,
  type ResolveResult,
  type SandboxCommands,
  type SandboxRequest,
} from "../../../domain/index.ts";
import type { ReplicasWorker } from "../replicas/replicas.ts";
import type { SandboxRpc } from "./sandbox-rpc.ts";
import type { Sandboxes } from "./sandboxes.ts";
import type { VolumeService } from "./volume-service.ts";

export interface SandboxCommandDeps {
  readonly queries: Pick<Queries, "nodeId" | "sandbox">;
  /** The id, name and tags of a template. */
  readonly namesOf: (templateId: string) => readonly string[];
  readonly replicas: Pick<ReplicasWorker, "made">;
  readonly sandboxes: Sandboxes;
  readonly volumeService: Pick<VolumeService, "assertHere">;
  readonly sandboxRpc: Pick<SandboxRpc, "find" | "room">;
  /** Chooses a replica. @throws AppError template_not_found, template_has_no_ready_replica */
  readonly resolve: (request: SandboxRequest) => ResolveResult;
  /** @throws AppError daemon_draining */
  readonly refuseWhenDraining: () => void;
}

export function createSandboxCommands(deps: SandboxCommandDeps): SandboxCommands {
  const { queries, replicas, sandboxes, sandboxRpc, refuseWhenDraining } = deps;
  /**
   * Two nodes that get a request at the same moment may still give out a name twice, and so may
   * nodes that do not reach each other.
   */
  const assertFree = async (name: string): Promise<void> => {
    const { place } = await sandboxRpc.find(name);
    if (place === undefined || place.isEnded) return;
    const what = `the name ${name} belongs to sandbox ${place.sandboxId} on node ${place.nodeId}`;
    throw new AppError("sandbox_already_exists", what);
  };
  /** Adds a node that has capacity to a no_capacity error. */
  const nameOther = async (templateId: string, error: unknown): Promise<never> => {
    if (!isAppError(error, "no_capacity")) throw error;
    const node = await sandboxRpc.room(templateId, Number(error.meta["needed"]));
    if (node === undefined) throw error;
    const meta = {
      ...error.meta,
      node_id: node,
      hint: `start it on node ${node}, which has capacity`,
    };
    throw new AppError("no_capacity", `${error.message}; node ${node} has capacity`, { meta });
  };
  return {
    async runSandbox(request, context) {
      refuseWhenDraining();
      assertNoProblems(labelProblems(request.labels));
      const { network } = request;
      if (network !== undefined) assertNetwork(network, "/network");
      await deps.volumeService.assertHere(request.volumes ?? []);
      const chosen = deps.resolve({
        template_id: request.template_id,
        preferred_node_id: queries.nodeId,
      });
      assertMayRun(context.caller, () => deps.namesOf(chosen.template_id));
      const made = replicas.made(chosen.template_id);
      if (made === undefined) {
        throw new AppError(
          "template_has_no_ready_replica",
          `template ${chosen.template_id} has no snapshot on this node`,
        );
      }
      if (request.name !== undefined) await assertFree(request.name);
      const started = sandboxes.run({
        request,
        templateId: chosen.template_id,
        effective: {
          ...withEnvironment(chosen.request, request.env),
          ...(network === undefined ? {} : { cube_network_config: network }),
        },
        startedBy: { started_by: context.actor, token_id: context.caller?.token_id },
        ...made,
        ...(context.signal === undefined ? {} : { signal: context.signal }),
      });
      return started.catch((error: unknown) => nameOther(chosen.template_id, error));
    },
    async deleteSandbox(id, { actor, caller }) {
      if (caller !== undefined) assertMayWorkIn(caller, queries.sandbox(id));
      await sandboxes.remove(sandboxes.idOf(id), actor);
    },
    pauseSandbox: (id) => sandboxes.pause(sandboxes.idOf(id)),
    async resumeSandbox(id, request) {
      refuseWhenDraining();
      return sandboxes.resume(sandboxes.idOf(id), request);
    },
    async forkSandbox(id, request) {
      refuseWhenDraining();
      return sandboxes.fork(sandboxes.idOf(id), request);
    },
    setSandboxTimeout: (id, request) => sandboxes.setTimeout(sandboxes.idOf(id), request),
  };
}
