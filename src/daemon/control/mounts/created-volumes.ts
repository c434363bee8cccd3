/** Creates the missing volumes of a start's `mounts` on this node. */
import {
  AppError,
  type CallContext,
  type CreateVolumeRequest,
  KeyedLock,
  type MountRequest,
  type RunSandboxRequest,
  assertNoHiddenVolumePart,
  chooseMountBytes,
  isAppError,
  qualifiedName,
  readOwner,
  withoutFields,
} from "../../../domain/index.ts";
import type { Quotas } from "../quotas/quotas.ts";
import type { CleanupPlan, CleanupPlans } from "../volumes/cleanup-plans.ts";
import type { NodeVolumes } from "../volumes/volume-service.ts";

interface CreationDeps {
  readonly volumeService: Pick<NodeVolumes, "find" | "create">;
  readonly quotas: Pick<Quotas, "measureFreeDisk">;
  readonly cleanupPlans: Pick<CleanupPlans, "plan">;
}

/** @throws AppError forbidden */
export function assertMayCreateVolume({ caller }: CallContext, name: string): void {
  if (caller?.role !== "use") return;
  const text = `the volume ${name} does not exist, and creating a volume needs the role write`;
  throw new AppError("forbidden", text, { meta: { role_needed: "write" } });
}

/**
 * The role `use` can neither create nor delete volumes. Its new anonymous volumes become folders of
 * the sandbox's disk, so that it can run images with a `VOLUME`.
 */
function withoutAnonymous(
  { mounts = [], ...request }: RunSandboxRequest,
  missing: readonly MountRequest[],
): RunSandboxRequest {
  const kept = mounts.filter((mount) => !missing.includes(mount));
  const folders = [...(request.guest?.writable_folders ?? []), ...missing.map(({ path }) => path)];
  return {
    ...request,
    ...(kept.length > 0 && { mounts: kept.map((mount) => withoutFields(mount, "anonymous")) }),
    ...(missing.length > 0 && { guest: { ...request.guest, writable_folders: folders } }),
  };
}

export class CreatedVolumes {
  readonly #deps: CreationDeps;
  /** By project, so that two starts do not divide the same free quota. */
  readonly #lock = new KeyedLock();

  constructor(deps: CreationDeps) {
    this.#deps = deps;
  }

  /**
   * Runs a start once its volumes exist. After a failure only new named volumes stay, which other
   * starts may have found meanwhile.
   * @throws AppError invalid_request, forbidden, and as `VolumeService.create`
   */
  async provide<T>(
    request: RunSandboxRequest,
    context: CallContext,
    start: (request: RunSandboxRequest) => Promise<T>,
  ): Promise<T> {
    assertNoHiddenVolumePart(request);
    if (request.mounts === undefined) return start(request);
    const { project, role } = context.caller ?? {};
    const missing = await this.#listMissing(request.mounts, project);
    for (const { name, anonymous } of missing)
      if (anonymous !== true) assertMayCreateVolume(context, name);
    if (role === "use") return start(withoutAnonymous(request, missing));
    if (missing.length === 0) return start(request);
    const plans: CleanupPlan[] = [];
    try {
      await this.#lock.run(project ?? "", async () => {
        const freeBytes = await this.#deps.quotas.measureFreeDisk(project);
        for (const mount of missing) {
          const { name, anonymous, create } = mount;
          const size_bytes = chooseMountBytes(mount, missing, freeBytes);
          const key = qualifiedName(project, name);
          if (anonymous) plans.push(await this.#deps.cleanupPlans.plan([key]));
          const volume = { ...create, name, size_bytes, owner: readOwner(request) };
          if (!(await this.#create(volume, context)) && anonymous) await plans.pop()?.cancel();
        }
      });
      const started = await start(request);
      await Promise.all(plans.map((plan) => plan.cancel()));
      return started;
    } catch (error) {
      await Promise.all(plans.map((plan) => plan.run()));
      throw error;
    }
  }

  /** A volume on a node that does not respond exists. */
  async exists(project: string | undefined, name: string): Promise<boolean> {
    try {
      await this.#deps.volumeService.find(qualifiedName(project, name));
      return true;
    } catch (error) {
      if (isAppError(error, "volume_not_found")) return false;
      if (isAppError(error, "name_ambiguous")) return true;
      throw error;
    }
  }

  /** Returns one mount for each volume that has to be created. */
  async #listMissing(mounts: readonly MountRequest[], project: string | undefined) {
    const wanted = mounts.filter(
      (mount) => mount === mounts.find(({ name, create }) => create && name === mount.name),
    );
    const existing = await Promise.all(wanted.map(({ name }) => this.exists(project, name)));
    return wanted.filter((_mount, at) => !existing[at]);
  }

  /** @returns false if another request has created the volume */
  async #create(volume: CreateVolumeRequest, context: CallContext): Promise<boolean> {
    try {
      await this.#deps.volumeService.create(volume, context);
      return true;
    } catch (error) {
      if (isAppError(error, "volume_already_exists")) return false;
      throw error;
    }
  }
}
