/** Opens the qemu driver: the node's QEMUs in the main thread, and the workers that run the VMs. */
import { join } from "node:path";
import { Worker, type MessagePort } from "node:worker_threads";
import {
  AppError,
  DRIVER_CAPABILITIES,
  toCapabilities,
  type NodeNetworkSource,
  withSubnetVersion,
} from "../../domain/index.ts";
import { usableCores } from "../../system/processes/own-limits.ts";
import { HOST_ARCHITECTURE } from "../../system/architecture.ts";
import type { Remote } from "../../system/threads/remote.ts";
import { canPing } from "../network/ping.ts";
import { findSubnetConflict } from "../network/subnet-conflict.ts";
import type { CgroupMode } from "../vm/cgroups/cgroup-tree.ts";
import { VmCgroups } from "../vm/cgroups/cgroups.ts";
import type { HypervisorHost } from "../vm/hypervisor.ts";
import { createWorkerDriver } from "../vm/workers/driver.ts";
import type { StartWorker, WorkerThread } from "../vm/workers/vm-worker.ts";
import { WorkerPool, type WorkerPoolDeps } from "../vm/workers/worker-pool.ts";
import { QEMU_FORMAT } from "./format.ts";
import { createHostServices, type HostListener, type HostServiceDeps } from "./host-services.ts";
import type { FoundQemu } from "./host/host.ts";
import { QemuHosts, type HostsDeps } from "./host/hosts.ts";
import { probeKernel } from "./process/launcher.ts";
import { findVms } from "./process/vm-process.ts";
import { ProjectGuests, type IsolationSettings } from "./project-guests.ts";
import type { QemuWorkerSetup } from "./worker.ts";

/** Undefined when this file runs as TypeScript (under vitest), which a thread would load slowly. */
const ENTRY = import.meta.url.endsWith(".js")
  ? new URL("./worker-thread.js", import.meta.url)
  : undefined;
/** By default V8 lets the young generation of a busy thread grow to 48 MB. */
const RESOURCE_LIMITS = { maxYoungGenerationSizeMb: 6 };

export interface QemuDriverDeps
  extends
    Omit<HostsDeps, "onTried">,
    WorkerPoolDeps,
    IsolationSettings,
    Pick<HostServiceDeps, "disks" | "proxy"> {
  readonly nodeNetwork?: NodeNetworkSource;
  readonly cgroups?: CgroupMode;
  /** Guests return their cache of files only when they are told to drop it. */
  readonly keepsCaches?: boolean;
  readonly workers: {
    readonly count: number;
    /** The compiled worker-thread.ts, for callers that run this file as TypeScript. */
    readonly entry?: URL;
  };
}

function startThread(entry: URL, port: MessagePort, setup: QemuWorkerSetup): WorkerThread {
  const worker = new Worker(entry, {
    name: "vms",
    execArgv: [],
    workerData: { port, setup },
    transferList: [port],
    resourceLimits: RESOURCE_LIMITS,
  });
  let failure: unknown;
  worker.on("error", (error) => (failure = error));
  const exited = new Promise((resolve) => worker.once("exit", () => resolve(failure)));
  return { exited, end: () => worker.terminate() };
}

/** Runs a worker's code in the caller's thread, behind the same messages. */
function startHere(deps: QemuDriverDeps, port: MessagePort, setup: QemuWorkerSetup): WorkerThread {
  const effects = { ...deps.layeredDisks.deps, clock: deps.clock, random: deps.random };
  const link = import("./worker.ts").then(({ serveWorker }) => serveWorker(port, setup, effects));
  const reason = new AppError("daemon_draining", "the runtime driver is closed");
  return {
    exited: new Promise((resolve) => void link.catch(resolve)),
    end: async () => (await link).close(reason),
  };
}

function createStarter(
  deps: QemuDriverDeps,
  host: HypervisorHost,
  shared: HostServiceDeps,
): StartWorker {
  const { sandboxesDir, templatesDir, buildsDir, nodeNetwork, workers, keepsCaches } = deps;
  const { count, entry = ENTRY } = workers;
  const poolConcurrency = Math.ceil(Math.max(1, usableCores() - 1) / count);
  const macsDir = deps.layeredDisks.deps.macs?.dir;
  const listeners = new Set<Remote<HostListener>>();
  nodeNetwork?.onChange(() => {
    for (const listener of listeners) listener.onNodeNetwork.notify(nodeNetwork.current());
  });
  return (port, link, ended) => {
    const setup = {
      vms: {
        sandboxesDir,
        templatesDir,
        poolConcurrency,
        keepsCaches,
        macsDir,
        ...(buildsDir && { buildsDir }),
      },
      isolation: host.isolation(),
      isNested: deps.isNested === true,
      nodeNetwork: nodeNetwork?.current(),
    };
    const thread = entry ? startThread(entry, port, setup) : startHere(deps, port, setup);
    const { host: listener } = link.connect<{ host: HostListener }>();
    listeners.add(listener);
    ended.addEventListener("abort", () => listeners.delete(listener));
    return { thread, services: { host: createHostServices(shared, listener, ended) } };
  };
}

/** @param found for each architecture: QEMU and the guest assets, or why they are missing */
export async function openQemuDriver(
  deps: QemuDriverDeps,
  found: readonly (FoundQemu | AppError)[],
) {
  const [cgroups, kernel] = await Promise.all([
    VmCgroups.open(deps.cgroups ?? "off", deps),
    probeKernel().catch((error: unknown) => {
      deps.log.error("the launcher of QEMU cannot be run", { err: error });
      return { landlock: 0, seccomp: false };
    }),
  ]);
  const closing = new AbortController();
  const listeners = new Set<() => void>();
  const onTried = () => listeners.forEach((listener) => listener());
  const hosts = new QemuHosts({ ...deps, onTried }, found, closing.signal);
  const projectGuests = new ProjectGuests(deps, kernel.landlock, hosts.find(HOST_ARCHITECTURE));
  const { subnet, mode } = deps.nodeNetwork?.current() ?? {};
  const describeConflict = () => {
    const subnet_conflict = mode === "isolated" ? undefined : findSubnetConflict(subnet);
    return subnet_conflict === undefined ? {} : { subnet_conflict };
  };
  const host: HypervisorHost = {
    capabilities: toCapabilities(DRIVER_CAPABILITIES),
    format: QEMU_FORMAT,
    find: findVms,
    probe: () => hosts.first.probe(),
    async versions() {
      const versions = await hosts.versions();
      return { ...versions, extra: withSubnetVersion(versions.extra, subnet) };
    },
    isolation: () => ({
      ...kernel,
      ...cgroups.status(),
      ...(canPing() === false && { lacks_ping: true }),
      ...describeConflict(),
      ...projectGuests.describe(),
    }),
    isTrialFolder: (dir) =>
      dir.startsWith(`${join(deps.stateDir, "work")}/`) &&
      hosts.all().some((host) => host.isTrying),
    async close(reason) {
      closing.abort(reason);
      cgroups.close();
      for (const host of hosts.all()) await host.settled();
    },
  };
  const start = createStarter(deps, host, { ...deps, hosts, cgroups });
  const pool = new WorkerPool(deps, host, deps.workers.count, start);
  return {
    driver: projectGuests.guard(createWorkerDriver(pool, host, deps.layeredDisks)),
    /** Describes QEMU without waiting for the trial boot. */
    detail: () => hosts.detail(),
    /** Why no guest can be started now. Undefined when guests can be started. */
    failure: () => hosts.first.failure(),
    kvmProblem: hosts.kvmProblem,
    diagnoseKvm: () => hosts.first.diagnose(),
    watchTrials(listener: () => void) {
      listeners.add(listener);
      return () => void listeners.delete(listener);
    },
  };
}
