/** The operations on the cluster's volumes that the saving of folders needs. */
import {
  type CallContext,
  type CreateVolumeRequest,
  type VolumeInfo,
  type VolumeNeed,
  isAppError,
} from "../../../../domain/index.ts";
import type { Inventory } from "../../inventory/inventory.ts";
import { type CreatedVolumes, assertMayCreateVolume } from "../../mounts/created-volumes.ts";
import type { Quotas } from "../../quotas/quotas.ts";
import type { Sandboxes } from "../../sandboxes/sandboxes.ts";
import type { NodeVolumes } from "../../volumes/volume-service.ts";
import type { Volumes } from "../../volumes/volume-store.ts";
import { assertUnused } from "../../volumes/volume-use.ts";

export interface ClusterVolumesDeps {
  readonly sandboxes: Sandboxes;
  readonly volumes: Pick<Volumes, "get" | "remove" | "assertNotHeld">;
  readonly volumeService: Pick<NodeVolumes, "find" | "create" | "surveyNeeds">;
  readonly createdVolumes: Pick<CreatedVolumes, "exists">;
  readonly inventory: Pick<Inventory, "updateVolume">;
  readonly quotas: Pick<Quotas, "measureFreeDisk">;
}

/** A key is a volume's name with its project. */
export interface ClusterVolumes {
  find(key: string): Promise<VolumeInfo | undefined>;
  listNeeds(key: string): Promise<readonly Pick<VolumeNeed, "sandbox_id">[]>;
  measureFreeQuota(project: string | undefined): Promise<number>;
  /** @throws AppError forbidden if the volume does not exist, and the caller may create none */
  assertObtainable(name: string, context: CallContext): Promise<void>;
  create(request: CreateVolumeRequest, context: CallContext): Promise<unknown>;
  /** Removes a volume of this node if that actor has created it, even if a sandbox awaits it. */
  discard(key: string, actor: string): Promise<void>;
}

export function toClusterVolumes(deps: ClusterVolumesDeps): ClusterVolumes {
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
