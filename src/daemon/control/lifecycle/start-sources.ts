/** Checks the request for a new sandbox, and combines it with its template's settings and snapshot. */
import {
  CLUSTER,
  DEFAULT_GUEST_SUBNET,
  SUBNET_VERSION,
  assertFoldersServed,
  assertMayRun,
  assertNetworkChange,
  assertNoProblems,
  chooseDurability,
  completeOwner,
  durableFields,
  effectiveCompat,
  frozenFor,
  isOfImage,
  labelProblems,
  projectField,
  readPlatform,
  sleepField,
  withContainerFields,
  withEnvironment,
  withHiddenLocalhost,
  withLimits,
  withPorts,
  withSize,
  withStartAccess,
  type CallContext,
  type Caller,
  type DurableSetting,
  type RunSandboxRequest,
  type SandboxRequest,
  type SleepSetting,
  type TemplateService,
} from "../../../domain/index.ts";
import type { ImageSupply } from "../artifacts/image-supply.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { ReplicasWorker } from "../replicas/replicas.ts";
import { assertMayChoosePorts } from "../sandboxes/operations/published-ports.ts";
import type { RunInput } from "../sandboxes/operations/start.ts";
import type { EgressPolicies } from "../secrets/egress-policies.ts";
import { templateNames } from "../templates/template-names.ts";
import type { NodeVolumes } from "../volumes/volume-service.ts";

interface SourceDeps extends NodeDeps<"nodeId" | "catalog" | "records" | "facts"> {
  readonly templates: Pick<TemplateService, "resolve">;
  readonly projects: { find(name: string): (SleepSetting & DurableSetting) | undefined };
  readonly imageSupply: Pick<ImageSupply, "startWith">;
  readonly replicas: Pick<ReplicasWorker, "forSandbox">;
  readonly egress: Pick<EgressPolicies, "withStartEgress">;
  readonly volumeService: Pick<NodeVolumes, "assertHere">;
  /** The range between new guests and the host. Absent for a driver that chooses its own. */
  readonly newGuestSubnet: string | undefined;
  /** @throws AppError daemon_draining */
  readonly refuseWhenDraining: () => void;
}

export class StartSources {
  readonly #deps: SourceDeps;

  constructor(deps: SourceDeps) {
    this.#deps = deps;
  }

  /** @param start runs while the template's image is on this node, and again after its repair */
  async withInput<T>(
    request: RunSandboxRequest,
    { actor, caller, signal: given }: CallContext,
    start: (input: RunInput) => Promise<T>,
  ): Promise<T> {
    const { imageSupply, replicas, egress, records } = this.#deps;
    const { template_id: templateId, request: template } = await this.#resolve(request, caller);
    return imageSupply.startWith(templateId, given, async (signal) => {
      const made = await replicas.forSandbox(templateId, signal);
      const withEgress = await egress.withStartEgress(template, request.egress, caller);
      const defaults = this.#readDefaults(templateId, caller?.project);
      const unlessBooted = this.#startsFromImage(templateId) ? "image" : undefined;
      const originId =
        made.snapshot.snapshotId === undefined ? templateId : made.snapshot.templateId;
      const isFrozen = this.#isFrozen(templateId, made.generation);
      if (isFrozen && request.boot !== true)
        assertFoldersServed("start", { ...template, id: templateId }, request);
      return start({
        request: completeOwner(request),
        from: request.boot === true ? "disk" : unlessBooted,
        templateId,
        variantOf: records.get("template", originId)?.variant_of,
        defaultSleep: defaults,
        durability: chooseDurability(request, defaults),
        effective: applyRequest(withEgress, request, caller),
        startedBy: { started_by: actor, token_id: caller?.token_id, ...projectField(caller) },
        ...made,
        isFrozen,
        ...(signal === undefined ? {} : { signal }),
      });
    });
  }

  async #resolve(request: RunSandboxRequest, caller: Caller | undefined) {
    const { templates, volumeService, catalog, nodeId } = this.#deps;
    this.#deps.refuseWhenDraining();
    assertNoProblems(labelProblems(request.labels));
    assertMayChoosePorts(request, caller);
    if (request.network !== undefined) assertNetworkChange(request.network, "/network");
    await volumeService.assertHere(request.volumes ?? [], caller?.project);
    const chosen = templates.resolve(
      {
        template_id: request.template_id,
        preferred_node_id: nodeId,
        ...(request.platform !== undefined && { architecture: readPlatform(request) }),
      },
      request,
    );
    assertMayRun(caller, () => templateNames(catalog, chosen.template_id));
    return chosen;
  }

  /** Returns what a template, or else a project, sets for new sandboxes. */
  #readDefaults(id: string, project = ""): SleepSetting & DurableSetting {
    const { records, projects } = this.#deps;
    const { variant_of: named = id } = records.get("template", id) ?? {};
    const sources = [records.get("template", named), projects.find(project)];
    return { ...sleepField(...sources), ...durableFields(...sources) };
  }

  /** Reports whether a generation of a template continues from the memory of a sandbox. */
  #isFrozen(id: string, generation: number): boolean {
    const template = this.#deps.catalog.get(CLUSTER, "template", id)?.value;
    return template?.kind !== "template" || frozenFor(template, generation) !== undefined;
  }

  /** Reports whether sandboxes start from the image, because the template's replica here is stale. */
  #startsFromImage(id: string): boolean {
    const { records, facts, nodeId, newGuestSubnet } = this.#deps;
    const [template, replica] = [records.get("template", id), facts.get("replica", id)];
    if (template === undefined || replica === undefined || !isOfImage(template)) return false;
    // The first start after a change of the setting may come before the scan of the replicas.
    const subnet = replica.versions_extra?.[SUBNET_VERSION] ?? DEFAULT_GUEST_SUBNET;
    if (replica.status === "READY" && subnet !== (newGuestSubnet ?? subnet)) return true;
    return effectiveCompat(replica, facts.get("node", nodeId)) === "STALE";
  }
}

function applyRequest(
  template: SandboxRequest,
  request: RunSandboxRequest,
  caller: Caller | undefined,
): SandboxRequest {
  const { disk_sync, ports = [], env, limits } = request;
  const configured = withContainerFields(
    disk_sync === undefined ? template : { ...template, disk_sync },
    request,
  );
  const published = withPorts(
    configured,
    ports.map(({ port }) => port),
  );
  const sized = withSize(withEnvironment(published, env), request);
  const hidden = withHiddenLocalhost(sized, request, caller);
  return withStartAccess(withLimits(hidden, limits), request, caller);
}
