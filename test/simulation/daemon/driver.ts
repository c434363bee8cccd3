/**
 * The runtime driver over a simulated host: VM processes that outlive the daemon, folders that
 * exist completely or not at all, and steps between which the daemon can die.
 */
import { basename } from "node:path";
import {
  AppError,
  toCapabilities,
  unsupportedError,
  type DriverSandbox,
  type DriverSnapshot,
  type RuntimeDriver,
} from "../../../src/domain/index.ts";
import { frozenContent } from "./images.ts";
import type { Machine } from "./machine.ts";
import { computeDigest } from "./store.ts";

export const guestVersions = (guest: string) => ({
  guest_image_version: guest,
  agent_version: "a1",
  kernel_version: "k1",
  extra: {},
});
const MEMORY = "memory";
const DISK = "disk";

const toDigest = (path: string) => path.replace("/artifacts/", "");

type Failure = "guest_boot_failed" | "snapshot_failed" | "restore_failed";
type Options = { readonly signal?: AbortSignal } | undefined;

/** @throws AppError with that code, for any failure of the step; the signal's reason if aborted */
async function step(
  machine: Machine,
  [low, high]: readonly [number, number],
  code: Failure,
  options: Options,
): Promise<void> {
  try {
    const signal = options?.signal;
    await machine.takes(low, high, signal === undefined ? {} : { signal });
  } catch (cause) {
    options?.signal?.throwIfAborted();
    throw new AppError(code, `${code}: ${String(cause)}`, { cause });
  }
}

export function simDriver(machine: Machine, { hasVolumes = false } = {}): RuntimeDriver {
  const { vms, dirs, files } = machine;
  const getVm = (sandboxId: string) => {
    const vm = vms.get(sandboxId);
    if (vm !== undefined) return vm;
    throw new AppError("sandbox_not_found", `no VM of ${sandboxId} runs`);
  };
  const assertRootfs = (path: string) => {
    if (files.has(toDigest(path)) || machine.prepared.has(toDigest(path))) return;
    throw new AppError("guest_boot_failed", `the root filesystem ${path} is not there`);
  };
  const findRootfs = (dir: string) => machine.rootfs.get(basename(dir)) ?? "";
  /** Runs the work on one sandbox in sequence. */
  const queues = new Map<string, Promise<unknown>>();
  const inOrder = <T>(sandboxId: string, work: () => Promise<T>): Promise<T> => {
    const result = (queues.get(sandboxId) ?? Promise.resolve()).then(work);
    queues.set(
      sandboxId,
      result.catch(() => undefined),
    );
    return result;
  };

  return {
    name: "rootfs",
    capabilities: toCapabilities([
      "snapshot",
      "rollback",
      "pause",
      "fork",
      "commit",
      "transfer",
      "onDemand",
    ]),
    copySnapshot: () => Promise.reject(unsupportedError("rootfs", "copySnapshot")),
    setNetwork: () => Promise.reject(unsupportedError("rootfs", "networkRules")),
    guest: () => Promise.reject(unsupportedError("rootfs", "guestAccess")),
    commandLog: () => Promise.reject(unsupportedError("rootfs", "commandLog")),
    versions: async () => guestVersions(machine.guest),
    probe: async () => ({ available: true, detail: "simulated" }),
    async makeSnapshot({ templateId, rootfsPath, dir }, options) {
      assertRootfs(rootfsPath);
      dirs.set(`${dir}.new`, undefined);
      try {
        await step(machine, [20, 200], "guest_boot_failed", options);
        if (!machine.boots) throw new AppError("guest_boot_failed", "no guest boots here");
        await step(machine, [10, 100], "snapshot_failed", options);
        assertRootfs(rootfsPath);
      } catch (error) {
        dirs.delete(`${dir}.new`);
        throw error;
      }
      const snapshot = made(machine.guest, templateId, undefined, dir);
      machine.host.world.count("guests booted");
      machine.rootfs.set(basename(dir), toDigest(rootfsPath));
      machine.publish(dir, snapshot);
      return snapshot;
    },
    async flattenSnapshot({ snapshot, to }, options) {
      if (dirs.get(snapshot.dir) === undefined) throw new AppError("snapshot_not_found");
      await step(machine, [10, 100], "snapshot_failed", options);
      const { bytes, manifest } = frozenContent(snapshot, DISK);
      machine.scratch.set(to, bytes);
      return { snapshot, rootfs: { digest: computeDigest(manifest), manifest } };
    },
    async exportSnapshot(snapshot, options) {
      if (dirs.get(snapshot.dir) === undefined) throw new AppError("snapshot_not_found");
      await step(machine, [5, 50], "snapshot_failed", options);
      const { manifest } = frozenContent(snapshot, MEMORY);
      const path = `${snapshot.dir}/${MEMORY}`;
      const file = { name: MEMORY, path, digest: computeDigest(manifest), manifest };
      return { description: {}, files: [file] };
    },
    async importSnapshot(
      { templateId, snapshotId, versions, files: from, rootfsPath, dir },
      options,
    ) {
      assertRootfs(rootfsPath);
      for (const { path } of from) {
        if (files.has(toDigest(path)) || machine.moveFiles.has(path)) continue;
        throw new AppError("snapshot_failed", `${path} is not there`);
      }
      await step(machine, [5, 50], "snapshot_failed", options);
      const snapshot = made(versions.guest_image_version, templateId, snapshotId, dir);
      if (snapshotId === undefined) machine.host.world.count("bases imported");
      machine.rootfs.set(basename(dir), toDigest(rootfsPath));
      machine.publish(dir, snapshot);
      return snapshot;
    },
    async removeSnapshot({ dir }) {
      await machine.takes(1, 10);
      machine.drop(dir);
    },
    async verifySnapshot({ dir }) {
      if (machine.isUnreadable) return "EIO: i/o error";
      return dirs.get(dir) === undefined ? `${dir} is not there` : undefined;
    },
    async restore({ sandboxId, snapshot, volumes = [] }, options) {
      if (volumes.length > 0 && !hasVolumes) throw unsupportedError("rootfs", "volumes");
      if (vms.has(sandboxId)) throw new AppError("sandbox_already_exists");
      const { templateId, snapshotId, dir } = snapshot;
      if (dirs.get(dir) === undefined) {
        throw new AppError("restore_failed", `${dir} is not there`);
      }
      const sandbox: DriverSandbox = {
        sandboxId,
        templateId,
        ports: {},
        timings: {},
        ...(snapshotId === undefined ? {} : { snapshotId }),
      };
      const { guest_image_version: guest } = snapshot.versions;
      const paths = volumes.map(({ path }) => path);
      vms.set(sandboxId, { sandbox, base: dir, guest, rootfs: findRootfs(dir), volumes: paths });
      try {
        await step(machine, [5, 60], "restore_failed", options);
      } catch (error) {
        vms.delete(sandboxId);
        throw error;
      }
      return sandbox;
    },
    snapshotSandbox: ({ sandboxId, snapshotId, dir }, options) =>
      inOrder(sandboxId, async () => {
        getVm(sandboxId);
        if (dirs.has(dir)) throw new AppError("snapshot_failed", `${dir} is there already`);
        dirs.set(`${dir}.new`, undefined);
        try {
          await step(machine, [10, 200], "snapshot_failed", options);
          await step(machine, [5, 50], "snapshot_failed", options);
          getVm(sandboxId);
        } catch (error) {
          dirs.delete(`${dir}.new`);
          throw error;
        }
        const { sandbox, guest, rootfs } = getVm(sandboxId);
        machine.rootfs.set(basename(dir), rootfs);
        const snapshot = made(guest, sandbox.templateId, snapshotId, dir);
        machine.publish(dir, snapshot);
        return snapshot;
      }),
    rollback: ({ sandboxId, snapshot }, options) =>
      inOrder(sandboxId, async () => {
        getVm(sandboxId);
        await step(machine, [10, 150], "restore_failed", options);
        if (dirs.get(snapshot.dir) === undefined) {
          throw new AppError("restore_failed", `${snapshot.dir} is not there`);
        }
        const { sandbox } = getVm(sandboxId);
        const { snapshotId: _before, ...rest } = sandbox;
        const { snapshotId } = snapshot;
        const after = snapshotId === undefined ? rest : { ...rest, snapshotId };
        const { guest_image_version: guest } = snapshot.versions;
        vms.set(sandboxId, {
          sandbox: after,
          base: snapshot.dir,
          guest,
          rootfs: findRootfs(snapshot.dir),
        });
        // The folders are switched. The remaining steps cannot fail any more.
        await machine.host.clock().sleep(machine.host.world.chance.between(1, 20));
        return { ...after, timings: { running_ms: 1 } };
      }),
    pause: ({ sandboxId }, options) =>
      inOrder(sandboxId, async () => {
        getVm(sandboxId);
        await step(machine, [10, 200], "snapshot_failed", options);
        const vm = getVm(sandboxId);
        // The state is complete from here on, and the rest cannot fail any more.
        vms.delete(sandboxId);
        machine.paused.set(sandboxId, vm);
        await machine.host.clock().sleep(machine.host.world.chance.between(1, 20));
        return vm.sandbox;
      }),
    resume: ({ sandboxId }, options) =>
      inOrder(sandboxId, async () => {
        const vm = machine.paused.get(sandboxId);
        if (vm === undefined) throw new AppError("sandbox_not_found", `${sandboxId} is not paused`);
        await step(machine, [10, 100], "restore_failed", options);
        await options?.beforeRun?.();
        if (!machine.paused.delete(sandboxId)) throw new AppError("sandbox_not_found");
        vms.set(sandboxId, vm);
        await machine.host.clock().sleep(machine.host.world.chance.between(1, 20));
        return vm.sandbox;
      }),
    paused: async () => [...machine.paused.values()].map(({ sandbox }) => sandbox),
    fork: ({ sandboxId, copies }, options) =>
      inOrder(sandboxId, async () => {
        getVm(sandboxId);
        await step(machine, [10, 200], "snapshot_failed", options);
        const vm = getVm(sandboxId);
        return Promise.all(
          copies.map(async ({ sandboxId: id }) => {
            if (vms.has(id)) return new AppError("sandbox_already_exists");
            const sandbox = { ...vm.sandbox, sandboxId: id };
            vms.set(id, { ...vm, sandbox });
            try {
              await step(machine, [5, 60], "restore_failed", options);
              return sandbox;
            } catch (error) {
              vms.delete(id);
              return error instanceof Error ? error : new Error(String(error));
            }
          }),
        );
      }),
    async remove(sandboxId) {
      await machine.host.clock().sleep(machine.host.world.chance.between(1, 20));
      vms.delete(sandboxId);
      machine.paused.delete(sandboxId);
      machine.unflushed.delete(sandboxId);
    },
    list: async () => [...vms.values()].map(({ sandbox }) => sandbox),
    ended: async () => [],
    reap: async () => [],
    usage: async () => ({ sandboxes: vms.size, processes: vms.size, memoryBytes: 0 }),
    warm: async () => undefined,
    close: async () => undefined,
  };
}

const made = (
  guest: string,
  templateId: string,
  snapshotId: string | undefined,
  dir: string,
): DriverSnapshot => ({
  templateId,
  ...(snapshotId === undefined ? {} : { snapshotId }),
  driver: "rootfs",
  dir,
  versions: guestVersions(guest),
  bytes: 4_096,
  timings: { pause_ms: 1 },
});
