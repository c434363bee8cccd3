/** The part of the composition root that ties the lives of volumes to their sandboxes. */
import { CreatedVolumes } from "../control/mounts/created-volumes.ts";
import { VolumeCleanup } from "../control/mounts/volume-cleanup.ts";
import type { LocalSandboxService } from "../control/sandboxes/sandbox-service.ts";
import { forModule } from "./deps.ts";
import type { Runtime } from "./runtime.ts";
import type { State } from "./state.ts";

export interface MountWork {
  /** Also provides the volumes of a start. */
  readonly local: LocalSandboxService;
  readonly cleanup: VolumeCleanup;
}

export function createMountWork(
  state: State,
  { sandboxes, volumeService }: Runtime,
  local: LocalSandboxService,
): MountWork {
  const deps = { ...forModule(state, "mounts"), sandboxes, volumeService };
  const cleanup = new VolumeCleanup(deps);
  const created = new CreatedVolumes({ ...deps, cleanup });
  sandboxes.deletions.planCleanup = (keys) => cleanup.plan(keys);
  const run: LocalSandboxService["run"] = (request, context) =>
    created.provide(request, context, (provided) => local.run(provided, context));
  return { local: { ...local, run }, cleanup };
}
