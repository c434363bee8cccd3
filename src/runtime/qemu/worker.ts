/** Connects a worker's hypervisor and driver to the main thread. */
import type { MessagePort } from "node:worker_threads";
import type { HostIsolation, NodeNetwork } from "../../domain/index.ts";
import type { Remote } from "../../system/threads/remote.ts";
import { ThreadLink } from "../../system/threads/thread-link.ts";
import type { DiskNotes } from "../nbd/disk-server.ts";
import type { WorkerCgroups } from "../vm/cgroups/cgroups.ts";
import type { NodeServices } from "../vm/workers/node-services.ts";
import { ServedDriver, type WorkerEffects, type WorkerSetup } from "../vm/workers/served-driver.ts";
import { createRemoteLog } from "../vm/workers/service-clients.ts";
import type { HostListener, HostServices } from "./host-services.ts";
import { QemuHypervisor, type QemuDeps } from "./hypervisor.ts";
import { TriedQemus } from "./host/tried-qemus.ts";

export interface QemuWorkerSetup {
  readonly vms: WorkerSetup;
  readonly isolation: HostIsolation;
  readonly isNested: boolean;
  /** Absent when the node denies nothing. */
  readonly nodeNetwork: NodeNetwork | undefined;
}

const NO_CGROUPS: WorkerCgroups = {
  reserve: () => Promise.resolve(undefined),
  change: () => Promise.resolve(),
  sweepSoon: () => undefined,
};

const createRemoteCgroups = (host: Remote<HostServices>): WorkerCgroups => ({
  async reserve(resources) {
    const cgroup = await host.reserveCgroup(resources);
    return cgroup && { ...cgroup, release: () => host.release.notify(cgroup.dir) };
  },
  change: (pid, resources) => host.cgroups.change(pid, resources),
  sweepSoon: () => host.cgroups.sweepSoon.notify(),
});

function connectHost(
  { isolation, isNested, nodeNetwork }: QemuWorkerSetup,
  host: Remote<HostServices>,
) {
  let notes: DiskNotes = new Map();
  let network = nodeNetwork;
  const networkListeners: (() => void)[] = [];
  const portListeners = new Map<string, (port: number) => void>();
  const listener: HostListener = {
    onDiskNotes: (changed) => void (notes = changed),
    onProxyPort: (token, port) => portListeners.get(token)?.(port),
    onNodeNetwork(changed) {
      network = changed;
      for (const onChange of networkListeners) onChange();
    },
  };
  const deps: Omit<QemuDeps, "clock" | "log" | "layeredDisks" | "memoryDigests"> = {
    isolation,
    qemus: new TriedQemus(host.trials, isNested),
    cgroups: isolation.cgroup_problem === undefined ? createRemoteCgroups(host) : NO_CGROUPS,
    copyRootfs: (path, to, signal) => host.copyRootfs(path, to, signal),
    nodeNetwork: nodeNetwork && {
      current: () => network ?? nodeNetwork,
      onChange: (onChange) => void networkListeners.push(onChange),
    },
    disks: {
      attach: (vm, digest) => host.attachDisk(vm, digest),
      expect: (vm) => host.expectDisk.notify(vm),
      note: (pid) => notes.get(pid),
    },
    proxy: {
      watchPort(token, onPort, subnet) {
        portListeners.set(token, onPort);
        host.watchProxyPort.notify(token, subnet);
        return () => {
          if (portListeners.get(token) !== onPort) return;
          portListeners.delete(token);
          host.release.notify(token);
        };
      },
      assign(token, guestId) {
        if (portListeners.has(token)) host.assignProxyToken.notify(token, guestId);
      },
    },
  };
  return { listener, deps };
}

export function serveWorker(
  port: MessagePort,
  setup: QemuWorkerSetup,
  effects: WorkerEffects,
): ThreadLink {
  const link = new ThreadLink(port, (err) => log.error("a request to a worker failed", { err }));
  const { node, host } = link.connect<{ node: NodeServices; host: HostServices }>();
  const log = createRemoteLog(node);
  const { listener, deps } = connectHost(setup, host);
  const vms = new ServedDriver(
    setup.vms,
    node,
    effects,
    (shared) => new QemuHypervisor({ ...deps, ...shared, clock: effects.clock }),
  );
  link.serve({ vms, host: listener });
  return link;
}
