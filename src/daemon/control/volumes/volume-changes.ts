/** Changes this node's volumes: their sizes, their snapshots, and their numbers of copies. */
import {
  AppError,
  chooseSnapshotName,
  errorText,
  findVolumeSnapshot,
  formatBytes,
  parseReference,
  volumeKey,
  type RuntimeDriver,
  type SandboxInfo,
  type VolumeInfo,
  type VolumeLoss,
  type VolumeService,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { withSpace, type Space } from "../disk/space.ts";
import type { Inventory } from "../inventory/inventory.ts";
import { volumeHolding } from "../quotas/holdings.ts";
import type { Quotas } from "../quotas/quotas.ts";
import type { VolumeCopyHooks } from "./copy-hooks.ts";
import { snapshotImageName, withCopies, type StoredVolume } from "./volume-record.ts";
import type { Volumes } from "./volume-store.ts";
import { assertUnused, volumeUsers } from "./volume-use.ts";

export interface VolumeChangesDeps extends NodeDeps<"nodeId"> {
  readonly volumes: Volumes;
  readonly quotas: Pick<Quotas, "within" | "measureFreeDisk">;
  readonly inventory: Pick<Inventory, "updateVolume">;
  readonly sandboxes: {
    listByVolume(key?: string): readonly SandboxInfo[];
    /** `lock` keeps all other operations from the sandbox. */
    readonly handOver: { lock<T>(sandboxId: string, work: () => Promise<T>): Promise<T> };
  };
  readonly driver: Pick<RuntimeDriver, "volumes">;
  readonly space: Pick<Space, "assertWritable" | "reserve">;
}

export type VolumeChanges = Pick<
  VolumeService,
  "resize" | "createSnapshot" | "deleteSnapshot" | "rollback" | "setCopies"
>;

/**
 * Runs work under the lock of the sandbox that has the volume to write, if there is one.
 * @param work gets the sandbox whose guest is writing, if there is one
 * @throws AppError volume_busy
 */
export function withWriter<T>(
  sandboxes: VolumeChangesDeps["sandboxes"],
  key: string,
  work: (sandboxId: string | undefined) => Promise<T>,
): Promise<T> {
  const writer = volumeUsers(sandboxes.listByVolume(key), key).find((user) => !user.read_only);
  const run = (): Promise<T> => {
    const having = sandboxes
      .listByVolume(key)
      .filter((sandbox) => volumeUsers([sandbox], key).length > 0);
    // Also a sandbox that has got the volume during the wait for the lock.
    const isNew = (sandbox: SandboxInfo) =>
      sandbox.sandbox_id !== writer?.sandbox_id &&
      volumeUsers([sandbox], key)[0]?.read_only === false;
    const starting = having.find((sandbox) => sandbox.status === "STARTING" || isNew(sandbox));
    if (starting !== undefined) {
      const what = `sandbox ${starting.sandbox_id} is starting with the volume ${key}: try again`;
      throw new AppError("volume_busy", what);
    }
    const awake = having.filter((sandbox) => sandbox.status === "RUNNING" && !sandbox.asleep_since);
    return work(volumeUsers(awake, key).find((user) => !user.read_only)?.sandbox_id);
  };
  return writer === undefined ? run() : sandboxes.handOver.lock(writer.sandbox_id, run);
}

/** Copies a volume's image as of one moment, within `withWriter`. */
export function copyImage(
  { volumes, driver }: Pick<VolumeChangesDeps, "volumes" | "driver">,
  volume: StoredVolume,
  writer: string | undefined,
  to: string,
): Promise<void> {
  if (writer === undefined || driver.volumes === undefined)
    return volumes.images.copy(volumes.imagePath(volumeKey(volume)), to);
  return driver.volumes.capture(writer, { name: volume.name, to });
}

/** @throws AppError volume_not_found */
export function requireOwn(
  { volumes, nodeId: self }: Pick<VolumeChangesDeps, "volumes" | "nodeId">,
  reference: string,
): StoredVolume {
  const { key, nodeId = self } = parseReference(reference);
  return volumes.require(nodeId === self ? key : reference);
}

export function createVolumeChanges(
  deps: VolumeChangesDeps,
  describe: (volume: StoredVolume) => Promise<VolumeInfo>,
  whileUnneeded: <T>(volume: StoredVolume, loss: VolumeLoss, work: () => Promise<T>) => Promise<T>,
): VolumeChanges {
  const { volumes, quotas, inventory, sandboxes, driver, space } = deps;
  /**
   * @param activity completes "volume data is being …"
   * @param save copies the changed volume. Default: that is done in the background
   */
  const change = async (
    reference: string,
    activity: string,
    work: (volume: StoredVolume, key: string) => Promise<unknown>,
    save?: (copies: VolumeCopyHooks, key: string) => Promise<void>,
  ): Promise<VolumeInfo> => {
    const before = requireOwn(deps, reference);
    const key = volumeKey(before);
    const release = volumes.hold([key], activity);
    try {
      await volumes.copies.beforeEdit(before);
      // After a failure, too: the size may have changed although the guest has not grown.
      await work(before, key).finally(() => inventory.updateVolume(volumes.require(key), true));
    } finally {
      release();
    }
    const after = volumes.require(key);
    const copies = volumes.copies.of(after);
    if (copies !== undefined && save !== undefined) await save(copies, key);
    else copies?.saveSoon(after);
    return describe(after);
  };
  return {
    resize: (reference, { size_bytes }) =>
      change(reference, "resized", async (volume, key) => {
        if (size_bytes < volume.size_bytes) {
          const what = `volume ${key} has ${formatBytes(volume.size_bytes)}, and cannot shrink`;
          throw new AppError("invalid_request", `${what}: copy its files to a smaller volume`);
        }
        await space.assertWritable();
        const demand = { holdings: [volumeHolding({ ...volume, size_bytes })] };
        await withWriter(sandboxes, key, async (writer) => {
          await quotas.within(volume.project, demand, () => volumes.grow(key, size_bytes));
          if (writer === undefined) return;
          await driver.volumes?.grow(writer).catch((error: unknown) => {
            const what = `volume ${key} has grown, but sandbox ${writer} lacks the new space`;
            const text = `${what} (${errorText(error)}): repeat the request`;
            throw new AppError("sandbox_unavailable", text);
          });
        });
      }),
    async createSnapshot(reference, request, { actor }) {
      let name = "";
      const changed = await change(
        reference,
        "snapshotted",
        async (volume, key) => {
          name = chooseSnapshotName(volume, request.name);
          const used_bytes = await volumes.usedBytes(key);
          const snapshots = [...(volume.snapshots ?? []), { used_bytes }];
          const demand = { holdings: [volumeHolding({ ...volume, snapshots })] };
          const add = () =>
            volumes.addSnapshot(key, name, actor, (to) =>
              withWriter(sandboxes, key, (writer) => copyImage(deps, volume, writer, to)),
            );
          await quotas.within(volume.project, demand, async () =>
            withSpace(space, await volumes.measureCopy(key), add),
          );
        },
        (copies, key) => copies.save(key, name),
      );
      return findVolumeSnapshot(changed, name);
    },
    async deleteSnapshot(reference, name) {
      await change(reference, "changed", async (volume, key) =>
        volumes.removeSnapshot(key, findVolumeSnapshot(volume, name).name),
      );
    },
    setCopies: (reference, { copies }) =>
      change(
        reference,
        "changed",
        async (volume) => {
          volumes.copies.of({ copies })?.assertPossible();
          // The copies go first: a volume that says it has none would change behind their back.
          if (copies === 1) await volumes.copies.of(volume)?.drop(volume, { isDeletion: false });
          await volumes.accept(withCopies(volume, copies));
        },
        (hooks, key) => hooks.save(key),
      ),
    async rollback(reference, { snapshot }) {
      const volume = requireOwn(deps, reference);
      const findImage = (from: StoredVolume) =>
        snapshotImageName(volumeKey(from), findVolumeSnapshot(from, snapshot).name);
      // An unknown snapshot is reported before any guest loses the disk.
      findImage(volume);
      // A guest's memory caches the volume's present state.
      return whileUnneeded(volume, "rollback", () =>
        change(reference, "rolled back", async (held, key) => {
          const image = findImage(held);
          assertUnused(sandboxes.listByVolume(key), key, "stop or delete that first");
          const restore = () => volumes.restore(key, image);
          await withSpace(space, await volumes.measureCopy(image), restore, "save");
        }),
      );
    },
  };
}
