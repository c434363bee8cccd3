/**
 * Turns the anonymous volumes that are folders of a container's disk into volumes.
 * The container gets mounts with `fill`, boots once, and then loses `fill`. Until that last step no
 * other sandbox gets the volumes, so after a crash the steps are simply repeated.
 */
import {
  ANONYMOUS_LABEL,
  AppError,
  KeyedLock,
  type SandboxInfo,
  type SandboxMount,
  VOLUME_BYTES,
  chooseMountBytes,
  errorText,
  isFillingFromFolder,
  isMainRunning,
  listFolderVolumes,
  listUnsavedFolders,
  qualifiedName,
  toErrorCode,
  withoutFields,
} from "../../../../domain/index.ts";
import type { Sandboxes } from "../../sandboxes/sandboxes.ts";
import type { SandboxStarts } from "../starts.ts";
import type { ClusterVolumes } from "./cluster-volumes.ts";

/** Stored as `created_by`, by which the volumes of an interrupted attempt are recognized. */
const ACTOR = "upgrade";
const CONTEXT = { requestId: ACTOR, actor: ACTOR };
const LABELS = { [ANONYMOUS_LABEL]: "" };

interface FolderDeps {
  readonly sandboxes: Pick<Sandboxes, "findRow" | "read" | "update" | "measureDisk" | "stop">;
  readonly starts: Pick<SandboxStarts, "lease" | "resume">;
  readonly volumes: ClusterVolumes;
}

const busyError = (id: string): AppError =>
  new AppError("volume_busy", `sandbox ${id} or its volumes are in use: try again`);

export class FolderVolumes {
  readonly #deps: FolderDeps;
  readonly #lock = new KeyedLock();

  constructor(deps: FolderDeps) {
    this.#deps = deps;
  }

  #listUnsaved(id: string): SandboxMount[] {
    const { info, spec } = this.#deps.sandboxes.findRow(id) ?? {};
    return info === undefined || spec === undefined ? [] : listUnsavedFolders(info, spec);
  }

  /**
   * Saves the folders if the caller wants to keep its volumes, or if another sandbox awaits them.
   * @param withVolumes absent if the caller expects the folders to go with the sandbox
   */
  async beforeDeletion(id: string, withVolumes: boolean | undefined): Promise<void> {
    const { sandboxes, volumes } = this.#deps;
    const folders = this.#listUnsaved(id);
    if (folders.length === 0) return;
    const { project, delete_when } = sandboxes.read(id).info;
    let isKept = withVolumes === false && delete_when === undefined;
    for (const { name } of folders) {
      if (isKept) break;
      const needs = await volumes.listNeeds(qualifiedName(project, name));
      isKept = needs.some(({ sandbox_id }) => sandbox_id !== id);
    }
    if (!isKept) return;
    await this.save(id, { kills: true }).catch((error: unknown) => {
      const what = `sandbox ${id} is kept, because its anonymous volumes could not be saved`;
      const advice = "`rm -v` deletes them too, unless another sandbox needs them";
      throw new AppError(toErrorCode(error), `${what}: ${errorText(error)}; ${advice}`);
    });
  }

  /**
   * @param options.kills ends a main command that runs
   * @returns false if the main command runs
   * @throws AppError as `VolumeService.create` and `SandboxService.start`; the folders then stay
   */
  save(id: string, { kills = false } = {}): Promise<boolean> {
    const { sandboxes } = this.#deps;
    return this.#lock.run(id, async () => {
      if (this.#listUnsaved(id).length === 0) return true;
      const { info, spec } = sandboxes.read(id);
      if (isMainRunning(info) && !kills) return false;
      await this.powerOff(id);
      const folders = listFolderVolumes(info, spec);
      try {
        await this.#createVolumes(info, folders);
        await this.#fill(id, folders);
      } catch (error) {
        // What cannot be undone is continued by the next call.
        await this.#undo(info, folders).catch(() => undefined);
        throw error;
      }
      return true;
    });
  }

  /** Ends a guest, so that its next boot can get further disks. */
  async powerOff(id: string): Promise<void> {
    const { sandboxes, starts } = this.#deps;
    const { status } = sandboxes.read(id).info;
    if (status === "PAUSED") await starts.resume(id, {});
    if (status !== "STOPPED") await sandboxes.stop(id, { grace_s: 0, keep: true });
  }

  async #createVolumes(info: SandboxInfo, folders: readonly SandboxMount[]): Promise<void> {
    const { sandboxes, volumes } = this.#deps;
    const { project, owner } = info;
    const { min, max } = VOLUME_BYTES;
    const freeBytes = await volumes.measureFreeQuota(project);
    // Any of the folders may have all that the container has written.
    const wanted = Math.min(
      2 * (await sandboxes.measureDisk(info)),
      freeBytes / folders.length,
      max,
    );
    const context = { ...CONTEXT, caller: { actor: ACTOR, project } };
    for (const folder of folders) {
      const { name } = folder;
      // The volume of a failed attempt would miss the container's later changes.
      await volumes.discard(qualifiedName(project, name), ACTOR);
      const usual = chooseMountBytes(folder, folders, freeBytes);
      const size_bytes = Math.max(usual, Math.floor(wanted / min) * min);
      await volumes.create({ name, size_bytes, owner, labels: LABELS }, context);
    }
  }

  async #fill(id: string, folders: readonly SandboxMount[]): Promise<void> {
    const { sandboxes, starts } = this.#deps;
    await sandboxes.update(id, ({ info: { status, mounts = [] } }) => {
      if (status !== "STOPPED") throw busyError(id);
      const filling = folders.map((folder) => ({ ...folder, fill: true }));
      return { fields: { mounts: [...mounts, ...filling] } };
    });
    const release = await starts.lease(id, { boots: true });
    try {
      await sandboxes.update(id, ({ info: { status, mounts = [], volumes = [] } }) => {
        const hasDisk = ({ name }: SandboxMount) => volumes.some((disk) => disk.name === name);
        if (status !== "RUNNING" || !this.#listUnsaved(id).every(hasDisk)) throw busyError(id);
        const filled = mounts.map((mount) =>
          isFillingFromFolder(id, mount) ? withoutFields(mount, "fill") : mount,
        );
        return { fields: { mounts: filled } };
      });
    } finally {
      await release();
    }
  }

  /** Lets the container start as before, unless its command has used the volumes meanwhile. */
  async #undo(before: SandboxInfo, folders: readonly SandboxMount[]): Promise<void> {
    const { sandboxes } = this.#deps;
    const { sandbox_id: id, project, mounts, volumes, main } = before;
    await sandboxes.update(id, ({ info }) => {
      if (info.status !== "STOPPED" || info.main?.started_at !== main?.started_at)
        throw busyError(id);
      return { fields: { mounts, volumes } };
    });
    for (const { name } of folders)
      await this.#deps.volumes.discard(qualifiedName(project, name), ACTOR);
  }
}
