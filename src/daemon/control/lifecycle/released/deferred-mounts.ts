/**
 * Gives sandboxes the anonymous volumes of containers of 0.3.0. Compose creates a successor while
 * the old container still writes those folders, so the successor's mounts wait for its start.
 */
import { z } from "zod";
import {
  AppError,
  type CallContext,
  KeyedLock,
  type RunSandboxRequest,
  type SandboxInfo,
  type SandboxMount,
  findSourceSandbox,
  isEnclosedFolder,
  isMainRunning,
  withoutFields,
} from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import { assertMayCreateVolume, type CreatedVolumes } from "../../mounts/created-volumes.ts";
import { defineProtocol } from "../../rpc/protocol.ts";
import { type RpcClient, createRpcClient, serveRpc } from "../../rpc/rpc.ts";
import type { SandboxRpc } from "../../sandboxes/cluster/sandbox-rpc.ts";
import type { Sandboxes } from "../../sandboxes/sandboxes.ts";
import type { FolderVolumes } from "./folder-volumes.ts";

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

export interface DeferredDeps extends NodeDeps<"transport" | "members"> {
  readonly sandboxes: Pick<Sandboxes, "list" | "update">;
  readonly sandboxRpc: Pick<SandboxRpc, "find">;
  readonly createdVolumes: Pick<CreatedVolumes, "exists">;
  readonly folderVolumes: Pick<FolderVolumes, "save" | "powerOff">;
}

function runningError({ name }: SandboxMount): AppError {
  const what = `the volume ${name} is still a folder of a running container of 0.3.0`;
  return new AppError("volume_in_use", `${what}: stop ${findSourceSandbox(name) ?? ""} first`);
}

function enclosedError({ path }: SandboxMount): AppError {
  const what = `a container of 0.3.0 keeps ${path} in the named volume above that folder`;
  const advice = "copy the files into a volume of their own, and mount that volume there";
  return new AppError(
    "invalid_request",
    `${what}, and an anonymous volume would hide them: ${advice}`,
  );
}

export class DeferredMounts {
  readonly #deps: DeferredDeps;
  readonly #client: RpcClient<typeof folderVolumeProtocol.methods>;
  readonly #lock = new KeyedLock();

  constructor(deps: DeferredDeps) {
    this.#deps = deps;
    const handlers = {
      async save({ sandbox_id, project }: Pick<SandboxInfo, "sandbox_id" | "project">) {
        const [source] = deps.sandboxes.list([sandbox_id]);
        if (source === undefined)
          throw new AppError("volume_busy", `sandbox ${sandbox_id} has just left: try again`);
        return {
          is_running: source.project === project && !(await deps.folderVolumes.save(sandbox_id)),
        };
      },
    };
    serveRpc(deps.transport, folderVolumeProtocol, handlers);
    this.#client = createRpcClient(deps, folderVolumeProtocol, handlers);
  }

  /**
   * Sets the mounts of a new sandbox aside whose files cannot be had yet.
   * @throws AppError volume_in_use, volume_elsewhere, invalid_request, forbidden
   */
  async defer(
    request: RunSandboxRequest,
    context: CallContext,
  ): Promise<RunSandboxRequest & Pick<SandboxInfo, "deferred_mounts">> {
    const { mounts = [] } = request;
    const project = context.caller?.project;
    const deferred: typeof mounts = [];
    for (const mount of mounts.filter(({ name }) => findSourceSandbox(name) !== undefined)) {
      if (isEnclosedFolder(mount)) throw enclosedError(mount);
      if (!(await this.#deps.createdVolumes.exists(project, mount.name)))
        assertMayCreateVolume(context, mount.name);
      if (await this.#save(mount, project)) continue;
      if (request.main === undefined) throw runningError(mount);
      deferred.push(mount);
    }
    if (deferred.length === 0) return request;
    return {
      ...request,
      mounts: mounts.filter((mount) => !deferred.includes(mount)),
      deferred_mounts: deferred.map((mount) => withoutFields(mount, "create")),
    };
  }

  /** Call this before a sandbox starts its command, or is leased. @throws AppError as `defer` */
  settle(id: string): Promise<void> {
    const { sandboxes, folderVolumes } = this.#deps;
    return this.#lock.run(id, async () => {
      const [info] = sandboxes.list([id]);
      const due = info?.deferred_mounts?.filter((mount) => !isEnclosedFolder(mount)) ?? [];
      if (info === undefined || due.length === 0 || isMainRunning(info)) return;
      for (const mount of due)
        if (!(await this.#save(mount, info.project))) throw runningError(mount);
      await folderVolumes.powerOff(id);
      await sandboxes.update(id, ({ info: { mounts = [], deferred_mounts = [] } }) => {
        const added = due.filter(({ path }) => !mounts.some((mount) => mount.path === path));
        const left = deferred_mounts.filter(isEnclosedFolder);
        return {
          fields: {
            mounts: [...mounts, ...added],
            deferred_mounts: left.length > 0 ? left : undefined,
          },
        };
      });
    });
  }

  /** @returns false while the volume's files are in a container that runs */
  async #save({ name }: SandboxMount, project: string | undefined): Promise<boolean> {
    const { sandboxRpc } = this.#deps;
    const { location } = await sandboxRpc.find(findSourceSandbox(name) ?? "");
    if (location === undefined || location.isEnded) return true;
    const { nodeId: node_id, sandboxId: sandbox_id, isUnreachable } = location;
    const what = `the volume ${name} comes from a container on node ${node_id}`;
    if (isUnreachable) throw new AppError("peer_unreachable", `${what}, which does not respond`);
    return !(await this.#client.call(node_id, "save", { sandbox_id, project })).is_running;
  }
}
