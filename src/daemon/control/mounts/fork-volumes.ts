/**
 * Creates the volumes of forks. An anonymous volume is a part of its container, so each copy gets a
 * volume of its own, which the driver fills. A volume that the sandbox only reads stays shared.
 */
import {
  ANONYMOUS_LABEL,
  AppError,
  type SandboxInfo,
  listWantedDisks,
  qualifiedName,
  readOwner,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { VolumeHooks } from "../volumes/volume-hooks.ts";
import type { NodeVolumes } from "../volumes/volume-service.ts";
import type { StoredVolume, Volumes } from "../volumes/volume-store.ts";
import type { VolumeCleanup } from "./volume-cleanup.ts";

const ACTOR = "fork";

interface ForkDeps extends NodeDeps<"random"> {
  readonly volumes: Pick<Volumes, "get">;
  readonly volumeService: Pick<NodeVolumes, "create">;
  readonly cleanup: Pick<VolumeCleanup, "plan">;
}

/** @throws AppError sandbox_has_volumes */
function listCopied({ volumes }: ForkDeps, info: SandboxInfo): StoredVolume[] {
  return listWantedDisks(info).map(({ name }) => {
    const key = qualifiedName(info.project, name);
    const volume = volumes.get(key);
    // Compose gives a successor an anonymous volume by its name.
    const isAnonymous =
      ANONYMOUS_LABEL in (volume?.labels ?? {}) ||
      info.mounts?.some((mount) => mount.name === name && mount.anonymous);
    if (volume && isAnonymous && info.volumes?.some((disk) => disk.name === name)) return volume;
    const what = `sandbox ${info.sandbox_id} writes the volume ${key}`;
    throw new AppError(
      "sandbox_has_volumes",
      `${what}, and a fork copies only anonymous volumes whose disks the sandbox has`,
    );
  });
}

export const createForkVolumes =
  (deps: ForkDeps): VolumeHooks["withForkVolumes"] =>
  async (original, count, fork) => {
    const { random, volumeService, cleanup } = deps;
    const { project, mounts = [] } = original;
    const copied = listCopied(deps, original);
    const copies = Array.from({ length: count }, () =>
      copied.map((source) => ({ source, name: Buffer.from(random.bytes(32)).toString("hex") })),
    );
    const toMounts = (volumes: (typeof copies)[number]) =>
      mounts.map(({ anonymous: _anonymous, ...mount }) => {
        const own = volumes.find(({ source }) => source.name === mount.name);
        return own === undefined ? mount : { ...mount, name: own.name, anonymous: true };
      });
    const context = { requestId: random.uuid(), actor: ACTOR, caller: { actor: ACTOR, project } };
    const plan = await cleanup.plan(copies.flat().map(({ name }) => qualifiedName(project, name)));
    let hasFailed = true;
    try {
      for (const { name, source } of copies.flat()) {
        const { size_bytes, labels } = source;
        await volumeService.create({ name, size_bytes, labels, owner: readOwner(source) }, context);
      }
      const results = await fork(copies.map(toMounts));
      hasFailed = results.some(({ error }) => error !== undefined);
      return results;
    } finally {
      // The cleanup keeps the volumes of the copies that have started.
      await (hasFailed ? plan.run() : plan.cancel());
    }
  };
