/**
 * The role `use` may create no volumes, so the anonymous volumes of its containers are folders of
 * their disks. Saves such folders as volumes before another sandbox mounts them, and before a
 * deletion that must keep them.
 */
import { z } from "zod";
import {
  AppError,
  type CallContext,
  type RunSandboxRequest,
  findSourceSandbox,
  listUnsavedFolders,
} from "../../../../domain/index.ts";
import { upgradeStartRequest } from "../../../../migrations/sandboxes/start-requests.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import { type RpcRequest, defineProtocol } from "../../rpc/protocol.ts";
import { type RpcClient, createRpcClient, serveRpc } from "../../rpc/rpc.ts";
import type { SandboxRpc } from "../../sandboxes/cluster/sandbox-rpc.ts";
import type { Sandboxes } from "../../sandboxes/sandboxes.ts";
import type { SandboxStarts } from "../starts.ts";
import {
  type ClusterVolumes,
  type ClusterVolumesDeps,
  toClusterVolumes,
} from "./cluster-volumes.ts";
import { DeferredMounts } from "./deferred-mounts.ts";
import { FolderVolumes } from "./folder-volumes.ts";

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

interface ContainerVolumesDeps extends ClusterVolumesDeps, NodeDeps<"transport" | "members"> {
  readonly sandboxRpc: Pick<SandboxRpc, "find">;
  readonly starts: Pick<SandboxStarts, "lease" | "resume">;
}

const namesFolderVolume = ({ mounts = [] }: RunSandboxRequest): boolean =>
  mounts.some(({ name }) => findSourceSandbox(name) !== undefined);

export class ContainerVolumes {
  readonly #deps: ContainerVolumesDeps;
  readonly #volumes: ClusterVolumes;
  readonly #folderVolumes: FolderVolumes;
  readonly #deferredMounts: DeferredMounts;
  readonly #client: RpcClient<Methods>;

  constructor(deps: ContainerVolumesDeps) {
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

  /**
   * Adapts the mounts of a new sandbox to its volumes.
   * @throws AppError as `upgradeStartRequest` and `DeferredMounts.defer`
   */
  async adaptRequest(given: RunSandboxRequest, context: CallContext): Promise<RunSandboxRequest> {
    const request = await upgradeStartRequest(this.#volumes, given, context.caller?.project);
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
