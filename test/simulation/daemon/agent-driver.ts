/**
 * The simulated driver for guests that have an agent, and a disk from which they can boot again.
 * Each operation on a sandbox is a call of the worker, and takes effect at one moment.
 */
import { basename } from "node:path";
import {
  AppError,
  KeyedLock,
  withoutUndefined,
  type DriverSandbox,
  type DriverSnapshot,
  type GuestAccess,
  type GuestSpec,
  type RuntimeDriver,
  FROZEN_NOTE,
  withoutFields,
} from "../../../src/domain/index.ts";
import { simAgent } from "./agent.ts";
import { bootMemory, endGuest } from "./guest.ts";
import type { Machine, Vm } from "./machine.ts";
import { SimWorker, type CallOptions } from "./worker.ts";

function find<T>(place: ReadonlyMap<string, T>, id: string, state: string): T {
  const found = place.get(id);
  if (found === undefined) throw new AppError("sandbox_not_found", `${id} is not ${state}`);
  return found;
}

/** @param base does the work on templates and on the folders of snapshots */
export function withAgents(machine: Machine, base: RuntimeDriver): RuntimeDriver {
  const { vms, paused, stopped, savedVms } = machine;
  const worker = (machine.worker = new SimWorker(machine));
  const agents = new WeakMap<AbortSignal, GuestAccess>();
  const lock = new KeyedLock();
  const call = <T>(name: string, id: string, options: CallOptions, effect: () => T | Promise<T>) =>
    lock.run(id, () => worker.call(`driver.${name} ${id}`, effect, { maxMs: 100, ...options }));
  const boot = ({ command }: GuestSpec, isIdle = false) =>
    bootMemory(machine, !isIdle && command.length > 0);
  const findSaved = ({ dir }: { dir: string }) => savedVms.get(basename(dir));

  const readSnapshot = (snapshot: DriverSnapshot) => {
    const { dir, versions } = snapshot;
    if (!machine.dirs.get(dir)) throw new AppError("restore_failed", `${dir} is not there`);
    const rootfs = machine.rootfs.get(basename(dir)) ?? "";
    const { memory } = findSaved(snapshot) ?? {};
    return { base: dir, guest: versions.guest_image_version, rootfs, memory };
  };

  const checkDisks = ({ sandboxId, volumes = [] }: DriverSandbox) => {
    for (const { path, readOnly } of volumes) {
      if (!machine.volumeFiles.has(path)) throw new AppError("restore_failed", `no ${path}`);
      for (const [id, other] of [...vms, ...paused]) {
        if (id !== sandboxId && !readOnly && other.volumes?.includes(path))
          machine.events.fail(`${id} and ${sandboxId} both have the disk ${path}`);
      }
    }
  };

  /** Starts a process with a copy of the guest. */
  const run = (from: Vm, change: Partial<DriverSandbox> = {}): DriverSandbox => {
    const sandbox = withoutUndefined({ ...from.sandbox, ...change, pid: ++machine.lastPid });
    checkDisks(sandbox);
    const volumes = sandbox.volumes?.map(({ path }) => path);
    const vm = { ...structuredClone(from), sandbox, volumes };
    drop(sandbox.sandboxId);
    vms.set(sandbox.sandboxId, vm);
    if (vm.memory?.exit) endGuest(machine, vm, 0);
    return sandbox;
  };

  const drop = (id: string) => {
    const vm = vms.get(id);
    if (vm !== undefined) worker.disconnect(vm);
    for (const place of [vms, paused, stopped]) place.delete(id);
  };

  return {
    ...base,
    capabilities: {
      ...base.capabilities,
      runsGuests: true,
      restart: true,
      restartPolicy: true,
      bootSnapshot: true,
      guestAccess: true,
      resize: true,
      isolation: true,
      networkRules: true,
    },
    restore: ({ sandboxId, snapshot, guest, volumes, isIdle, from }, { signal } = {}) =>
      call("restore", sandboxId, { signal }, () => {
        if ([vms, paused, stopped].some((place) => place.has(sandboxId)))
          throw new AppError("sandbox_already_exists");
        const { templateId, snapshotId } = snapshot;
        const saved = readSnapshot(snapshot);
        const memory = (from === undefined ? saved.memory : undefined) ?? boot(guest, isIdle);
        const sandbox = { sandboxId, templateId, snapshotId, volumes, ports: {}, timings: {} };
        return run({ ...saved, sandbox, memory });
      }),
    restart: ({ sandboxId, guest, volumes, isIdle }, { signal } = {}) =>
      call("restart", sandboxId, { signal, isConcluded: true }, () =>
        run({ ...find(stopped, sandboxId, "stopped"), memory: boot(guest, isIdle) }, { volumes }),
      ),
    pause: ({ sandboxId, isDiskOnly }, { signal } = {}) =>
      call("pause", sandboxId, { signal, isConcluded: true }, () => {
        const vm = find(vms, sandboxId, "running");
        if (machine.unsavable.has(sandboxId))
          throw new AppError("disk_space_low", "no space for its memory");
        drop(sandboxId);
        paused.set(sandboxId, {
          ...vm,
          sandbox: withoutFields(vm.sandbox, "note"),
          memory: isDiskOnly ? undefined : vm.memory,
        });
        return vm.sandbox;
      }),
    setFrozen: (id, isFrozen) =>
      call("setFrozen", id, {}, () => {
        const vm = find(vms, id, "running");
        Object.assign(vm, {
          sandbox: withoutUndefined({ ...vm.sandbox, note: isFrozen ? FROZEN_NOTE : undefined }),
        });
      }),
    resume: ({ sandboxId, guest, boots }, { signal, beforeRun } = {}) =>
      call("resume", sandboxId, { signal, isConcluded: true }, async () => {
        await beforeRun?.();
        const vm = find(paused, sandboxId, "paused");
        return run({ ...vm, memory: (boots ? undefined : vm.memory) ?? boot(guest) });
      }),
    snapshotSandbox: (input, options) =>
      call("snapshot", input.sandboxId, {}, () => {
        const vm = structuredClone(find(vms, input.sandboxId, "running"));
        savedVms.set(basename(input.dir), input.boot ? { ...vm, memory: boot(input.boot) } : vm);
        return base.snapshotSandbox(input, options);
      }),
    async rollback({ sandboxId, snapshot }, { signal, beforeGuestEnds } = {}) {
      const vm = find(vms, sandboxId, "running");
      // Two guests cannot have the same disks, so the old guest ends first.
      const endsFirst = Boolean(vm.volumes?.length);
      if (endsFirst) {
        await beforeGuestEnds?.();
        await call("endForRollback", sandboxId, { signal }, () => {
          machine.stopVm(find(vms, sandboxId, "running"), { reason: "killed" });
          worker.disconnect(vm);
        });
      }
      return call("rollback", sandboxId, { signal }, () => {
        find<Vm>(endsFirst ? stopped : vms, sandboxId, "there");
        return run({ ...vm, ...readSnapshot(snapshot) }, { snapshotId: snapshot.snapshotId });
      });
    },
    fork: ({ sandboxId: id, copies }, { signal } = {}) =>
      call("fork", id, { signal }, () =>
        copies.map(({ sandboxId, volumes }) =>
          run(find(vms, id, "running"), { sandboxId, volumes }),
        ),
      ),
    remove: (id) =>
      call("remove", id, { maxMs: 20, isConcluded: true }, () => {
        drop(id);
        machine.unflushed.delete(id);
      }),
    guest: (id) =>
      worker.call(`driver.guest ${id}`, () => {
        const vm = find(vms, id, "running");
        const connection = worker.connect(vm);
        const agent = agents.get(connection) ?? simAgent(machine, worker, vm);
        agents.set(connection, agent);
        return agent;
      }),
    setNetwork: (id) => call("setNetwork", id, {}, () => void find(vms, id, "running")),
    resize: (id) => call("resize", id, {}, () => void find(vms, id, "running")),
    volumes: {
      areSavedIn: async (snapshot) => Boolean(findSaved(snapshot)?.volumes?.length),
      capture: (id, { name, to }) =>
        call("capture", id, {}, () => void machine.volumeFiles.set(to, `copy of ${name}`)),
      grow: (id) => call("grow", id, {}, () => void find(vms, id, "running")),
    },
    watchExits: (listener) => void (worker.onExit = listener),
    exitStatus: async (id) => stopped.get(id)?.exit ?? { reason: "unknown" },
    paused: async () =>
      [...paused.values()].map(({ sandbox, memory }) =>
        memory ? sandbox : { ...sandbox, isDiskOnly: true },
      ),
    ended: async () => [...stopped.values()].map(({ sandbox }) => sandbox),
  };
}
