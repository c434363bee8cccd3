/** Checks requests that start, change and delete this node's sandboxes, and lists sandboxes. */
import {
  AppError,
  type DurableSetting,
  type NamedTemplate,
  type NetworkService,
  type SandboxService,
  type SleepSetting,
  type TemplateService,
  assertMayRun,
  assertMayWorkIn,
  assertNetwork,
  assertNoProblems,
  chooseDurability,
  splitName,
  labelProblems,
  projectField,
  readPlatform,
  sandboxKeys,
  selectSandboxes,
  withContainerFields,
  withEnvironment,
  withLimits,
  withPorts,
  withPurposeSettings,
  withSize,
  withStartAccess,
  withoutUndefined,
  completeOwner,
} from "../../../domain/index.ts";
import type { ImageSupply } from "../artifacts/image-supply.ts";
import type { ReplicasWorker } from "../replicas/replicas.ts";
import { EgressPolicies } from "../secrets/egress-policies.ts";
import { RequestLog } from "../secrets/request-log.ts";
import type { SandboxGuests } from "./guests.ts";
import { assertMayChoosePorts } from "./operations/published-ports.ts";
import type { RunInput } from "./operations/start.ts";
import { stopSandbox, type StopDeps } from "./operations/stop.ts";
import type { SandboxRpc } from "./cluster/sandbox-rpc.ts";
import type { Sandboxes } from "./sandboxes.ts";
import type { NodeVolumes } from "../volumes/volume-service.ts";
import type { StartHooks } from "./start-hooks.ts";

export interface SandboxServiceDeps extends Pick<StopDeps, "hub" | "clock"> {
  readonly guests: Pick<SandboxGuests, "access" | "restartMain" | "startPendingMain">;
  readonly starts: StartHooks;
  readonly nodeId: string;
  readonly egress: Pick<
    EgressPolicies,
    "withStartEgress" | "plan" | "planChange" | "refresh" | "check"
  >;
  readonly requestLog: Pick<RequestLog, "list">;
  readonly joinNetwork: NetworkService["join"];
  /** The id, name and tags of a template. */
  readonly templateNames: (templateId: string) => NamedTemplate;
  readonly findVariantOf: (templateId: string) => string | undefined;
  /** Whether a generation of a template continues from the memory of a sandbox. */
  readonly isFrozen: (templateId: string, generation: number) => boolean;
  /** Whether sandboxes start from the image, because the template's replica here is stale. */
  readonly startsFromImage: (templateId: string) => boolean;
  /** What a template, or else a project, sets for new sandboxes. */
  readonly defaults: (templateId: string, project?: string) => SleepSetting & DurableSetting;
  readonly imageSupply: Pick<ImageSupply, "startWith">;
  readonly replicas: Pick<ReplicasWorker, "forSandbox">;
  readonly sandboxes: Sandboxes;
  readonly sandboxRpc: Pick<SandboxRpc, "claimSandbox" | "list">;
  readonly templates: Pick<TemplateService, "resolve">;
  readonly volumeService: Pick<NodeVolumes, "assertHere">;
  /** @throws AppError daemon_draining */
  readonly refuseWhenDraining: () => void;
}

/** Its `run` starts the sandbox on this node. Only the scheduler calls it. */
export type LocalSandboxService = Omit<SandboxService, "onMonitoredStart" | "move" | "recover">;

export function createSandboxService(deps: SandboxServiceDeps): LocalSandboxService {
  const { replicas, sandboxes, sandboxRpc, starts, refuseWhenDraining } = deps;
  const get: SandboxService["get"] = (id, { all = false } = {}) => {
    // A project's callers also name an id with their project.
    const { project, name } = splitName(id);
    const found =
      sandboxes.list([name]).find((one) => project === undefined || one.project === project) ??
      sandboxes.find(id) ??
      (all ? sandboxes.findEnded(id) : undefined);
    if (found !== undefined) return found;
    throw new AppError("sandbox_not_found", `sandbox ${JSON.stringify(id)} not found`);
  };
  const applyEgress: Sandboxes["setEgress"] = async (id, plan) => {
    const changed = await sandboxes.setEgress(id, plan);
    await deps.egress.refresh(changed.sandbox_id);
    return changed;
  };
  return {
    ...sandboxes.lifecycle,
    get,
    listLocal(idOrName) {
      if (idOrName === undefined) return sandboxes.list();
      const found = sandboxes.find(idOrName);
      return found === undefined ? [] : [found];
    },
    async list(filter = {}) {
      if (filter.cluster === true || filter.node !== undefined) return sandboxRpc.list(filter);
      const ended = filter.all === true ? sandboxes.ended() : [];
      return selectSandboxes([...sandboxes.list(), ...ended], filter);
    },
    stats: (idOrName) => sandboxes.measure(idOrName),
    async run(given, context) {
      const request = withPurposeSettings(given);
      refuseWhenDraining();
      assertNoProblems(labelProblems(request.labels));
      assertMayChoosePorts(request, context.caller);
      const { network } = request;
      if (network !== undefined) assertNetwork(network, "/network");
      await deps.volumeService.assertHere(request.volumes ?? [], context.caller?.project);
      const chosen = deps.templates.resolve(
        {
          template_id: request.template_id,
          preferred_node_id: deps.nodeId,
          ...(request.platform !== undefined && { architecture: readPlatform(request) }),
        },
        request,
      );
      assertMayRun(context.caller, () => deps.templateNames(chosen.template_id));
      const { volumes, mounts, purpose, main } = request;
      const start = async (signal: AbortSignal | undefined) => {
        const made = await replicas.forSandbox(chosen.template_id, signal);
        // A generated id needs no claim.
        const keys = sandboxKeys({ ...request, ...projectField(context.caller) });
        const published = request.ports?.map(({ port }) => port) ?? [];
        const { disk_sync } = request;
        const template = await deps.egress.withStartEgress(
          chosen.request,
          request.egress,
          context.caller,
        );
        const configured = withContainerFields(
          disk_sync === undefined ? template : { ...template, disk_sync },
          request,
        );
        const defaults = deps.defaults(chosen.template_id, context.caller?.project);
        const unlessBooted = deps.startsFromImage(chosen.template_id) ? "image" : undefined;
        const input: RunInput = {
          request: completeOwner(request),
          from: request.boot === true ? "disk" : unlessBooted,
          templateId: chosen.template_id,
          variantOf: deps.findVariantOf(
            made.snapshot.snapshotId === undefined ? chosen.template_id : made.snapshot.templateId,
          ),
          defaultSleep: defaults,
          durability: chooseDurability(request, defaults),
          effective: withStartAccess(
            withLimits(
              withSize(withEnvironment(withPorts(configured, published), request.env), request),
              request.limits,
            ),
            request,
            context.caller,
          ),
          startedBy: {
            started_by: context.actor,
            token_id: context.caller?.token_id,
            ...projectField(context.caller),
          },
          ...made,
          isFrozen: deps.isFrozen(chosen.template_id, made.generation),
          ...(signal === undefined ? {} : { signal }),
        };
        const boot = () => sandboxRpc.claimSandbox(keys, () => sandboxes.run(input));
        const needs = { volumes, mounts, project: context.caller?.project };
        // The volume's server has locked the disk for its temporary guest.
        return purpose === undefined ? starts.create(needs, main !== undefined, boot) : boot();
      };
      const started = await deps.imageSupply.startWith(chosen.template_id, context.signal, start);
      try {
        if (main === undefined) await starts.placeMounts(started.sandbox_id, { isNew: true });
        else if (request.guest?.container) await starts.fillVolumes(started.sandbox_id);
        for (const one of request.networks ?? [])
          await deps.joinNetwork(started.sandbox_id, one.name, one, context);
        if (request.boot === true && request.idle !== true && !request.main)
          await deps.guests.restartMain(started.sandbox_id);
      } catch (error) {
        // The caller does not learn the id, and so could not delete the sandbox.
        await sandboxes.remove(started.sandbox_id, context.actor);
        throw error;
      }
      // Its networks may have given it a way out.
      return started.suspended_network === undefined
        ? started
        : (sandboxes.list([started.sandbox_id])[0] ?? started);
    },
    awaitCleanup: (id) => sandboxes.deletions.awaitCleanup(id),
    async delete(id, { actor, caller }, { volumes } = {}) {
      if (caller !== undefined) assertMayWorkIn(caller, get(id));
      // The role `use` can neither create nor delete volumes.
      await sandboxes.remove(id, actor, caller?.role === "use" ? undefined : volumes);
    },
    async resume(id, request) {
      refuseWhenDraining();
      const boots = request.boot === true || get(id).pause_mode === "filesystem";
      const result = await sandboxes.lifecycle.resume(id, request);
      if (boots && result.resumed) await deps.guests.restartMain(result.sandbox.sandbox_id);
      return result;
    },
    async start(id, request) {
      refuseWhenDraining();
      const before = get(id);
      const { sandbox_id, status, main } = before;
      const isPending = status === "RUNNING" && main?.pending === true;
      if (request.idle !== true && main !== undefined && (isPending || status === "STOPPED")) {
        (await deps.guests.startPendingMain(sandbox_id, request)).output().leave();
        return sandboxes.list([sandbox_id])[0] ?? { ...before, status: "DELETED" };
      }
      const boot = async () => {
        const now = get(sandbox_id);
        return isPending && now.status === "RUNNING"
          ? now
          : sandboxes.lifecycle.start(sandbox_id, request);
      };
      return starts.start(sandbox_id, boot, async (started) => {
        if (request.idle === true) return started;
        await deps.guests.restartMain(sandbox_id);
        return withoutUndefined({ ...started, main: sandboxes.list([sandbox_id])[0]?.main });
      });
    },
    async stop(id, request) {
      const before = get(id);
      if (request.keep === true && before.delete_when !== undefined && before.status === "RUNNING")
        await sandboxes.update(before.sandbox_id, () => ({ fields: { stop_keeps: true } }));
      await sandboxes.whileStopping(before.sandbox_id, (info) => stopSandbox(deps, info, request));
      const { sandbox_id } = before;
      if (before.delete_when !== undefined) await sandboxes.flushIfKept(sandbox_id);
      // A sandbox with `delete_when` may have left the first list without being in the second list
      // yet.
      const found = sandboxes.list([sandbox_id])[0] ?? sandboxes.findEnded(sandbox_id);
      return found ?? { ...before, status: "DELETED" };
    },
    async changeSettings(id, settings) {
      const { sandbox_id, name, project } = get(id);
      const keys = settings.name === name ? [] : sandboxKeys({ name: settings.name, project });
      return sandboxRpc.claimSandbox(keys, () => sandboxes.changeSettings(sandbox_id, settings));
    },
    async fork(id, request) {
      refuseWhenDraining();
      return sandboxes.fork(id, request);
    },
    setEgress: (id, { rules = [], proxy }, { caller }) =>
      applyEgress(id, (before, project) =>
        deps.egress.plan(before, { rules, proxy }, { project, role: caller?.role }),
      ),
    changeEgress: (id, change, { caller }) =>
      applyEgress(id, (before, project) =>
        deps.egress.planChange(before, change, { project, role: caller?.role }),
      ),
    checkRequest: async (id, request) => deps.egress.check(get(id).sandbox_id, request),
    listRequests: async (id) => deps.requestLog.list(get(id, { all: true })),
    async setNetwork(id, network, { caller }) {
      assertNetwork(network);
      return sandboxes.setNetwork(id, { network, caller });
    },
  };
}
