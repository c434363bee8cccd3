/**
 * The entrance to the conversions that boot a guest, and so wait for the use of a sandbox. Each is
 * called only for a sandbox or a request that shows a need for it.
 */
import { z } from "zod";
import {
  AppError,
  type CallContext,
  type RunSandboxRequest,
  findSourceSandbox,
  isAppError,
  isContainer,
  listUnsavedFolders,
} from "../../../domain/index.ts";
import { DeferredMounts } from "../../../migrations/sandboxes/deferred-mounts.ts";
import { withoutEnclosedVolumes } from "../../../migrations/sandboxes/enclosed-volumes.ts";
import { FolderVolumes } from "../../../migrations/sandboxes/folder-volumes.ts";
import type { ClusterVolumes } from "../../../migrations/sandboxes/node-ports.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Inventory } from "../inventory/inventory.ts";
import { type CreatedVolumes, assertMayCreateVolume } from "../mounts/created-volumes.ts";
import type { Quotas } from "../quotas/quotas.ts";
import { type RpcRequest, defineProtocol } from "../rpc/protocol.ts";
import { type RpcClient, createRpcClient, serveRpc } from "../rpc/rpc.ts";
import type { SandboxRpc } from "../sandboxes/cluster/sandbox-rpc.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import type { NodeVolumes } from "../volumes/volume-service.ts";
import type { Volumes } from "../volumes/volume-store.ts";
import { assertUnused } from "../volumes/volume-use.ts";
import type { SandboxStarts } from "./starts.ts";

const word = z.string().max(256);

export const folderVolumeProtocol = defineProtocol({
  id: "folder-volumes",
  subject: "a request for a container's folders",
  methods: {
    save: {
      request: z.object({ sandbox_id: word, project: word.optional() }),
      response: z.looseObject({ is_running: z.boolean() }),
      timeoutMs: 3_600_000,
    },
  },
});
type Methods = typeof folderVolumeProtocol.methods;

interface ConversionDeps extends NodeDeps<"transport" | "members"> {
  readonly sandboxes: Sandboxes;
  readonly sandboxRpc: Pick<SandboxRpc, "find">;
  readonly starts: Pick<SandboxStarts, "lease" | "resume">;
  readonly volumes: Pick<Volumes, "get" | "remove" | "assertNotHeld">;
  readonly volumeService: Pick<NodeVolumes, "find" | "create" | "surveyNeeds">;
  readonly createdVolumes: Pick<CreatedVolumes, "exists">;
  readonly inventory: Pick<Inventory, "updateVolume">;
  readonly quotas: Pick<Quotas, "measureFreeDisk">;
}

function toClusterVolumes(deps: ConversionDeps): ClusterVolumes {
  const { sandboxes, volumes, volumeService, createdVolumes, inventory, quotas } = deps;
  return {
    find: (key) =>
      volumeService.find(key).catch((error: unknown) => {
        if (!isAppError(error, "volume_not_found")) throw error;
        return undefined;
      }),
    listNeeds: async (key) => (await volumeService.surveyNeeds(key)).needsByKey.get(key) ?? [],
    measureFreeQuota: (project) => quotas.measureFreeDisk(project),
    async assertObtainable(name, context) {
      const exists = await createdVolumes.exists(context.caller?.project, name);
      if (!exists) assertMayCreateVolume(context, name);
    },
    create: (request, context) => volumeService.create(request, context),
    async discard(key, actor) {
      if (volumes.get(key)?.created_by !== actor) return;
      volumes.assertNotHeld(key);
      assertUnused(sandboxes.listByVolume(key), key, "stop that first");
      await inventory.updateVolume(await volumes.remove(key), false);
    },
  };
}

/** Only the record of the outer volume says whether it has files at the inner path. */
const hasNestedVolume = ({ mounts = [] }: RunSandboxRequest): boolean =>
  mounts.some((inner) => mounts.some((outer) => inner.path.startsWith(`${outer.path}/`)));

const namesFolderVolume = ({ mounts = [] }: RunSandboxRequest): boolean =>
  mounts.some(({ name }) => findSourceSandbox(name) !== undefined);

export class LazyConversions {
  readonly #deps: ConversionDeps;
  readonly #volumes: ClusterVolumes;
  readonly #folderVolumes: FolderVolumes;
  readonly #deferredMounts: DeferredMounts;
  readonly #client: RpcClient<Methods>;

  constructor(deps: ConversionDeps) {
    const { sandboxes, starts } = deps;
    const volumes = toClusterVolumes(deps);
    const folderVolumes = new FolderVolumes({ sandboxes, starts, volumes });
    this.#deps = deps;
    this.#volumes = volumes;
    this.#folderVolumes = folderVolumes;
    this.#deferredMounts = new DeferredMounts({
      sandboxes,
      volumes,
      folderVolumes,
      saveAtSource: (name, project) => this.#saveAtSource(name, project),
    });
    const handlers = { save: (request: RpcRequest<Methods["save"]>) => this.#saveHere(request) };
    serveRpc(deps.transport, folderVolumeProtocol, handlers);
    this.#client = createRpcClient(deps, folderVolumeProtocol, handlers);
  }

  /** Adapts the mounts of a new sandbox to its volumes. @throws AppError as `DeferredMounts.defer` */
  async adaptRequest(given: RunSandboxRequest, context: CallContext): Promise<RunSandboxRequest> {
    let request = given;
    if (isContainer(request) && hasNestedVolume(request))
      request = await withoutEnclosedVolumes(this.#volumes, request, context.caller?.project);
    return namesFolderVolume(request) ? this.#deferredMounts.defer(request, context) : request;
  }

  /** Completes the `mounts` of a sandbox before its start or lease. */
  async prepare(id: string): Promise<void> {
    const info = this.#deps.sandboxes.findRow(id)?.info;
    if (info?.deferred_mounts !== undefined) await this.#deferredMounts.settle(id);
  }

  /** Like `Sandboxes.remove`, and first saves the folders that stand for volumes. */
  remove: Sandboxes["remove"] = async (idOrName, by, withVolumes) => {
    const { sandboxes } = this.#deps;
    const id = sandboxes.resolveId(idOrName);
    const { info, spec = {} } = sandboxes.findRow(id) ?? {};
    const hasStarted = info !== undefined && info.status !== "STARTING";
    if (hasStarted && listUnsavedFolders(info, spec).length > 0)
      await this.#folderVolumes.beforeDeletion(id, withVolumes);
    await sandboxes.remove(id, by, withVolumes);
  };

  async #saveAtSource(name: string, project: string | undefined): Promise<boolean> {
    const { location } = await this.#deps.sandboxRpc.find(findSourceSandbox(name) ?? "");
    if (location === undefined || location.isEnded) return true;
    const { nodeId, sandboxId: sandbox_id, isUnreachable } = location;
    const what = `the volume ${name} comes from a container on node ${nodeId}`;
    if (isUnreachable) throw new AppError("peer_unreachable", `${what}, which does not respond`);
    const { is_running } = await this.#client.call(nodeId, "save", { sandbox_id, project });
    return !is_running;
  }

  async #saveHere({ sandbox_id, project }: RpcRequest<Methods["save"]>) {
    const [source] = this.#deps.sandboxes.list([sandbox_id]);
    if (source === undefined)
      throw new AppError("volume_busy", `sandbox ${sandbox_id} has just left: try again`);
    if (source.project !== project) return { is_running: false };
    const isSaved = await this.#folderVolumes.save(sandbox_id);
    return { is_running: !isSaved };
  }
}
