/** What the main thread does for the QEMUs of one worker, beside `NodeServices`. */
import { findSavedArchitecture, type NodeNetwork } from "../../domain/index.ts";
import type { Remote } from "../../system/threads/remote.ts";
import { copyRootfs } from "../disk/rootfs-file.ts";
import type { DiskNotes, DiskServer } from "../nbd/disk-server.ts";
import type { ProxyAddress } from "../network/node-rules.ts";
import type { VmResources } from "../vm/cgroups/cgroup-settings.ts";
import type { VmCgroups } from "../vm/cgroups/cgroups.ts";
import type { QemuHosts } from "./host/hosts.ts";
import { startSpawner } from "./process/spawner-start.ts";
import type { TrialSource } from "./host/tried-qemus.ts";

/** What the main thread reports to a worker. */
export interface HostListener {
  onDiskNotes(notes: DiskNotes): void;
  onNodeNetwork(network: NodeNetwork): void;
  onProxyPort(token: string, port: number): void;
}

export interface HostServiceDeps {
  readonly hosts: QemuHosts;
  readonly cgroups: VmCgroups;
  readonly disks?: DiskServer | undefined;
  readonly proxy?: ProxyAddress | undefined;
}

export type HostServices = ReturnType<typeof createHostServices>;

function createTrialSource(hosts: QemuHosts): TrialSource {
  let last: readonly unknown[] = [];
  return {
    async awaitTrials() {
      const results = await hosts.awaitTrials();
      if (results.every(([, result], at) => result === last[at])) return undefined;
      last = results.map(([, result]) => result);
      return results.map(([name, trial]) => [
        name,
        trial instanceof Error ? trial : { found: trial.found, chosen: trial.chosen },
      ]);
    },
    readAssets: async (architecture) => hosts.get(architecture).assets(),
    needsTrialLoad: async (saved) =>
      hosts.find(findSavedArchitecture(saved.extra))?.needsTrialLoad(saved) ?? false,
    noteLoad: async (architecture, ...load) => hosts.find(architecture)?.noteLoad(...load),
    doubtKvm: async (architecture) => hosts.find(architecture)?.doubtKvm(),
  };
}

/** @param ended aborts when the worker has ended, which frees what the worker has held */
export function createHostServices(
  { hosts, cgroups, disks, proxy }: HostServiceDeps,
  worker: Remote<HostListener>,
  ended: AbortSignal,
) {
  /** By the folder of a cgroup, or by a token of the proxy. */
  const held = new Map<string, () => void>();
  const release = (key: string): void => {
    held.get(key)?.();
    held.delete(key);
  };
  const unwatch = disks?.watchNotes((notes) => worker.onDiskNotes.notify(notes));
  ended.addEventListener("abort", () => {
    unwatch?.();
    [...held.keys()].forEach(release);
  });
  return {
    trials: createTrialSource(hosts),
    startSpawner: (folders: readonly string[]) => startSpawner(folders),
    cgroups,
    release,
    reserveCgroup(resources: VmResources) {
      const cgroup = cgroups.reserve(resources);
      if (cgroup === undefined) return undefined;
      held.set(cgroup.dir, () => cgroup.release());
      return { dir: cgroup.dir, settings: cgroup.settings };
    },
    watchProxyPort(token: string, subnet: string | undefined): void {
      release(token);
      const stop = proxy?.watchPort(
        token,
        (port) => worker.onProxyPort.notify(token, port),
        subnet,
      );
      if (stop !== undefined) held.set(token, stop);
    },
    assignProxyToken: (token: string, guestId: string) => proxy?.assign(token, guestId),
    attachDisk: async (...args: Parameters<DiskServer["attach"]>) => disks?.attach(...args),
    expectDisk: (...args: Parameters<DiskServer["expect"]>) => disks?.expect(...args),
    copyRootfs: (path: string, to: string, signal: AbortSignal) =>
      copyRootfs(path, to, disks?.source, signal),
  };
}
