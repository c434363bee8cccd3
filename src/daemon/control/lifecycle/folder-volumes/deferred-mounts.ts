/**
 * Gives sandboxes the anonymous volumes that are folders of other containers. Compose creates a
 * successor while the old container still writes them, so the successor's mounts wait for its start.
 */
import {
  AppError,
  type CallContext,
  KeyedLock,
  type RunSandboxRequest,
  type SandboxInfo,
  type SandboxMount,
  findSourceSandbox,
  isMainRunning,
  withoutFields,
} from "../../../../domain/index.ts";
import { isEnclosedFolder } from "../../../../migrations/sandboxes/container-volumes.ts";
import type { Sandboxes } from "../../sandboxes/sandboxes.ts";
import type { ClusterVolumes } from "./cluster-volumes.ts";
import type { FolderVolumes } from "./folder-volumes.ts";

interface DeferredDeps {
  readonly sandboxes: Pick<Sandboxes, "list" | "update">;
  readonly volumes: Pick<ClusterVolumes, "assertObtainable">;
  readonly folderVolumes: Pick<FolderVolumes, "powerOff">;
  /**
   * Has the node of the volume's container save its folders.
   * @returns false while that container runs
   */
  readonly saveAtSource: (name: string, project: string | undefined) => Promise<boolean>;
}

function runningError({ name }: SandboxMount): AppError {
  const what = `the volume ${name} is still a folder of a running container`;
  return new AppError("volume_in_use", `${what}: stop ${findSourceSandbox(name) ?? ""} first`);
}

export class DeferredMounts {
  readonly #deps: DeferredDeps;
  readonly #lock = new KeyedLock();

  constructor(deps: DeferredDeps) {
    this.#deps = deps;
  }

  /**
   * Sets the mounts of a new sandbox aside whose files cannot be had yet.
   * @throws AppError volume_in_use, volume_elsewhere, forbidden
   */
  async defer(
    request: RunSandboxRequest,
    context: CallContext,
  ): Promise<RunSandboxRequest & Pick<SandboxInfo, "deferred_mounts">> {
    const { volumes, saveAtSource } = this.#deps;
    const { mounts = [] } = request;
    const project = context.caller?.project;
    const deferred: typeof mounts = [];
    for (const mount of mounts.filter(({ name }) => findSourceSandbox(name) !== undefined)) {
      await volumes.assertObtainable(mount.name, context);
      if (await saveAtSource(mount.name, project)) continue;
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
    const { sandboxes, folderVolumes, saveAtSource } = this.#deps;
    return this.#lock.run(id, async () => {
      const [info] = sandboxes.list([id]);
      const due = info?.deferred_mounts?.filter((mount) => !isEnclosedFolder(mount)) ?? [];
      if (info === undefined || due.length === 0 || isMainRunning(info)) return;
      for (const mount of due)
        if (!(await saveAtSource(mount.name, info.project))) throw runningError(mount);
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
}
