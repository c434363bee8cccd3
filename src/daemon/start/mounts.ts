/** The part of the composition root that ties the lives of volumes to their sandboxes. */
import { CopiedVolumes } from "../control/mounts/copied-volumes.ts";
import { CreatedVolumes } from "../control/mounts/created-volumes.ts";
import { DeferredMounts } from "../control/mounts/deferred-mounts.ts";
import { withoutEnclosedVolumes } from "../control/mounts/enclosed-volumes.ts";
import { FolderVolumes } from "../control/mounts/folder-volumes.ts";
import { ReleasedRows } from "../control/mounts/released-rows.ts";
import { VolumeCleanup } from "../control/mounts/volume-cleanup.ts";
import type { LocalSandboxService } from "../control/sandboxes/sandbox-service.ts";
import type { TemporaryGuests } from "../control/sandboxes/temporary-guests.ts";
import { forModule } from "./deps.ts";
import type { Runtime } from "./runtime.ts";
import type { State } from "./state.ts";

export interface MountWork {
  /** Also provides the volumes of a start. */
  readonly local: LocalSandboxService;
  readonly cleanup: VolumeCleanup;
  readonly rows: ReleasedRows;
  /** See `MountsDeps.prepare`. */
  prepare(sandboxId: string): Promise<void>;
}

export function createMountWork(
  state: State,
  { driver, sandboxes, sandboxRpc, volumeService }: Runtime,
  local: LocalSandboxService,
  lease: TemporaryGuests["lease"],
): MountWork {
  const deps = { ...forModule(state, "mounts"), sandboxes, volumeService };
  const cleanup = new VolumeCleanup(deps);
  const created = new CreatedVolumes({ ...deps, cleanup });
  const rows = new ReleasedRows(deps);
  const folderVolumes = new FolderVolumes({ ...deps, rows, local, lease });
  const deferred = new DeferredMounts({ ...deps, sandboxRpc, created, folderVolumes });
  sandboxes.deletions.prepare = (id, withVolumes) => folderVolumes.beforeDeletion(id, withVolumes);
  const copied = new CopiedVolumes({ ...deps, driver, cleanup });
  state.volumes.hooks.withForkVolumes = copied.withForkVolumes;
  sandboxes.withSavedVolumes = (input, start) => copied.withSavedVolumes(input, start);
  sandboxes.deletions.planCleanup = (keys) => cleanup.plan(keys);
  const run: LocalSandboxService["run"] = async (given, context) => {
    const wanted = await withoutEnclosedVolumes(volumeService, given, context.caller?.project);
    const request = await deferred.defer(wanted, context);
    const started = await created.provide(request, context, (provided) =>
      local.run(provided, context),
    );
    const { sandbox_id: id } = started;
    await rows.convert(id, { isNew: true }).catch(() => rows.queue.add(id));
    return started;
  };
  const prepare = (id: string) => rows.convert(id).then(() => deferred.settle(id));
  return { local: { ...local, run }, cleanup, rows, prepare };
}
