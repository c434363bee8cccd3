/** The part of the composition root that runs guests: driver, sandboxes, replicas, references. */
import { networkInterfaces } from "node:os";
import { join } from "node:path";
import {
  AppError,
  type CheckpointFiles,
  type DriverSnapshot,
  type EgressProxy,
  type ForeignSandboxes,
  findConcurrency,
  findMemoryReserveBytes,
  findProxyConnections,
  type MemoryBrake,
  type PacketForwarder,
  type RuntimeDriver,
  isTooOld,
  withoutFields,
} from "../../domain/index.ts";
import { DiskHolders } from "../control/leases/disk-holders.ts";
import { GuestLeases } from "../control/leases/guest-leases.ts";
import type { SandboxStarts } from "../control/lifecycle/starts.ts";
import { CleanupPlans } from "../control/volumes/cleanup-plans.ts";
import { readDescriptorLimit, usableCores } from "../../system/processes/own-limits.ts";
import { zlibCompressor, zstdCompressor } from "../../gossip/index.ts";
import { createCheckpointFiles } from "../host/effects/checkpoint-files.ts";
import { availableMemory, usableMemory } from "../host/effects/memory.ts";
import { ThreadBrake } from "../host/memory-brake/thread-brake.ts";
import { isHeldElsewhere } from "../control/artifacts/builder.ts";
import { serverTrustPaths } from "../../images/source/search-paths.ts";
import { volumeFileSystem } from "../../images/volume-image.ts";
import { ThreadForwarder } from "../packets/thread-forwarder.ts";
import { ThreadProxy } from "../proxy/proxy.ts";
import { readLayerManifest } from "../../runtime/disk/layer-file.ts";
import { enablePacks } from "./packed-images.ts";
import { createClusterRefs, type ClusterRefs } from "../control/refs/ref-rpc.ts";
import {
  VM_MARK,
  createDriver,
  createForeignSandboxes,
  type SelectedDriver,
} from "../../runtime/drivers.ts";
import { openRuntimeRefs, type RuntimeRefs } from "../control/refs/runtime-refs.ts";
import {
  MemoryAdmission,
  type Reclaimer,
} from "../control/sandboxes/admission/memory-admission.ts";
import { EndedSandboxes } from "../control/sandboxes/state/ended.ts";
import { createSandboxRpc, type SandboxRpc } from "../control/sandboxes/cluster/sandbox-rpc.ts";
import { Sandboxes } from "../control/sandboxes/sandboxes.ts";
import { createVolumeService, type NodeVolumes } from "../control/volumes/volume-service.ts";
import { type Egress, createEgress } from "./egress.ts";
import { NodeNetworkWatcher } from "../host/guest-network.ts";
import type { Closers, HostState, State } from "./state.ts";
import type { Work } from "./builds.ts";
import { CompatScanWorker } from "../control/replicas/compat-scan.ts";
import { ReplicasWorker } from "../control/replicas/replicas.ts";
import { holdStored } from "../control/replicas/stored-artifacts.ts";
import { SharedBases } from "../control/replicas/shared-bases.ts";
import { SharedBoots } from "../control/replicas/shared-boot.ts";
import { SnapshotsWorker } from "../control/snapshots/snapshot-work.ts";
import type { Compressors } from "../control/transfer/deps.ts";
import { listRootfsPackages } from "../../images/rootfs-packages.ts";
import { createTransfers, type Transfers } from "./transfers.ts";

/** The driver, and how this node describes it to others. */
interface DriverDeps {
  readonly driver: RuntimeDriver;
  /** Why this driver was chosen. */
  readonly detail: () => string;
  /** Why the driver does not respond; undefined while it does. */
  readonly failure?: () => string | undefined;
  readonly kvmProblem?: SelectedDriver["kvmProblem"];
  readonly diagnoseKvm?: SelectedDriver["diagnoseKvm"];
  readonly watchTrials?: SelectedDriver["watchTrials"];
  readonly nodeIp: string;
  /** Absent where no connections are redirected. */
  readonly proxy?: EgressProxy;
  /** Absent where guests send no packets. */
  readonly forwarder?: PacketForwarder;
  readonly checkpointFiles: CheckpointFiles;
  /** Absent where checkpoints travel uncompressed. */
  readonly compress?: Compressors;
  /** Bytes of memory that new processes can use. Absent when there is enough. */
  readonly availableMemory?: () => Promise<number>;
  readonly memoryBrake?: MemoryBrake | undefined;
}

/** Everything that runs guests. */
export interface Runtime extends DriverDeps, Egress {
  readonly sandboxes: Sandboxes;
  readonly replicas: ReplicasWorker;
  /** References of this node's sandboxes to templates. */
  readonly refs: RuntimeRefs;
  /** Requests about other nodes' sandboxes. */
  readonly sandboxRpc: SandboxRpc;
  readonly volumeService: NodeVolumes;
  readonly cleanupPlans: CleanupPlans;
  readonly leases: GuestLeases;
  readonly diskHolders: DiskHolders;
  /** Runtime refs of all members. */
  readonly clusterRefs: ClusterRefs;
  readonly compatScan: CompatScanWorker;
  readonly transfers: Transfers;
  /** Absent if the driver has no base snapshots. */
  readonly sharedBases: SharedBases | undefined;
  readonly memory: MemoryAdmission;
}

/** Returns the first IPv4 address of this host that others could reach, else loopback. */
export function ownAddress(): string {
  for (const addresses of Object.values(networkInterfaces())) {
    for (const address of addresses ?? []) {
      if (!address.internal && address.family === "IPv4") return address.address;
    }
  }
  return "127.0.0.1";
}

/** @throws AppError template_has_no_ready_replica: the template cannot run on this node */
function assertReplica({ facts }: Pick<State, "facts">, templateId: string): void {
  if (facts.get("replica", templateId)?.status === "READY") return;
  throw new AppError(
    "template_has_no_ready_replica",
    `${templateId} has no ready replica on node ${facts.nodeId}`,
  );
}

function createMemoryAdmission(
  { config, clock, nodeId }: State,
  getReclaimer: () => Reclaimer,
  available: DriverDeps["availableMemory"] = () => Promise.resolve(Infinity),
): MemoryAdmission {
  const { memory_reserve: wanted } = config;
  const reserveBytes =
    wanted === "auto" ? findMemoryReserveBytes(usableMemory()) : wanted * 1024 ** 2;
  return new MemoryAdmission({
    nodeId,
    available,
    getReclaimer,
    reserveBytes,
    totalBytes: usableMemory(),
    clock,
  });
}

export async function openRuntime(state: HostState, opened: Closers): Promise<Runtime> {
  const { config, log, clock, random, bulk, queues, catalog } = state;
  const { readManifest, hashChunks } = bulk;
  const { sandboxes: sandboxesDir, templates: templatesDir } = state.dirs;
  const nodeNetwork = new NodeNetworkWatcher({ config, clock, queues, catalog });
  opened.push(async () => nodeNetwork.stop());
  await nodeNetwork.start();
  log.info("the guests' network is set", { guest_network: nodeNetwork.current().mode });
  const trust = serverTrustPaths(process.env, config);
  const proxy = new ThreadProxy({
    clock,
    log,
    nodeNetwork,
    trust,
    threads: findConcurrency(usableCores()).proxyThreads,
    maxConnections: findProxyConnections(usableCores(), readDescriptorLimit()),
  });
  opened.push(() => proxy.close());
  const forwarder = new ThreadForwarder({ clock, random, log });
  opened.push(() => forwarder.close());
  const { hasSnapshotsBy, last } = traces(state);
  const made = await createDriver({
    proxy,
    nodeNetwork,
    hasSnapshotsBy,
    last,
    requested: config.driver,
    execDriver: config.exec_driver,
    guestDir: config.guest_dir,
    architectures: config.architectures,
    accelerator: config.accelerator,
    allowedWeakIsolation: config.allow_weak_isolation,
    trialMs: config.kvm_trial_timeout_ms,
    cpu: config.guest_cpu,
    isNested: config.nested_virtualization === "on",
    cgroups: config.cgroups,
    stateDir: config.data_dir,
    sandboxesDir,
    templatesDir,
    buildsDir: state.dirs.builds,
    volumeDirs: [state.dirs.volumes, state.dirs["volume-snapshots"]],
    clock,
    random,
    log: log.child({ module: "runtime" }),
    readManifest,
    layeredDisks: state.layeredDisks,
    content: state.content,
    locks: state.locks,
    queues,
    workers: { count: config.vm_workers },
    keepsCaches: config.keep_guest_caches,
    makeFileSystem: volumeFileSystem.make,
    ...(state.chunkServices && { disks: state.chunkServices.disks }),
  });
  const { driver, detail, failure, kvmProblem, diagnoseKvm, watchTrials } = made;
  opened.push(() => driver.close({ keepSandboxes: true }));
  enablePacks(state, driver);
  const foreignSandboxes = createForeignSandboxes({ own: driver.name, sandboxesDir, clock });
  const search = {
    folders: [sandboxesDir, templatesDir, state.dirs.builds, state.dirs.work],
    mark: VM_MARK,
  };
  const shortagePath = join(config.data_dir, "memory-shortage");
  const memoryBrake =
    driver.name === "qemu" ? new ThreadBrake({ search, shortagePath }, log) : undefined;
  opened.push(async () => memoryBrake?.close());
  const nodeIp = ownAddress();
  const readRecorded = (path: string) => readLayerManifest(bulk, path);
  const checkpointFiles = createCheckpointFiles({ readManifest, hashChunks, readRecorded });
  return createRuntime(state, {
    driver,
    detail,
    failure,
    kvmProblem,
    diagnoseKvm,
    watchTrials,
    foreignSandboxes,
    proxy,
    forwarder,
    nodeIp,
    availableMemory,
    memoryBrake,
    checkpointFiles,
    compress: { zlib: zlibCompressor, zstd: zstdCompressor },
  });
}

/** Finds what earlier runs recorded about this host's driver. */
function traces({ catalog, facts }: Pick<State, "catalog" | "facts">) {
  const last = facts.get("node", facts.nodeId);
  const hasSnapshotsBy = async (driver: RuntimeDriver["name"]): Promise<boolean> => {
    for await (const [, row] of catalog.table("driver-snapshot").range()) {
      if ((row as DriverSnapshot).driver === driver) return true;
    }
    return false;
  };
  if (last === undefined) return { hasSnapshotsBy };
  const { guest_image_version, agent_version, kernel_version, versions_extra: extra } = last;
  const guest_support = last.guest_support && withoutFields(last.guest_support, "waits_for_kvm");
  const versions = {
    guest_image_version,
    agent_version,
    kernel_version,
    extra,
    ...(guest_support && { guest_support }),
  };
  return { hasSnapshotsBy, last: { driver: last.driver, versions } };
}

/** Creates the runtime over any driver. */
export async function createRuntime(
  state: State,
  {
    foreignSandboxes,
    availableMemory,
    memoryBrake,
    ...driverDeps
  }: DriverDeps & { readonly foreignSandboxes?: ForeignSandboxes },
): Promise<Runtime> {
  const { imageSupply, projectSuspensions, jobLog, config, log, clock, random, metrics } = state;
  const { tracer, nodeId, queues, catalog, records, facts, hub, store, folders } = state;
  const { transport, members, nodes, isUp, isolateGuests, readNodeCertificates, dirs } = state;
  const { space, spaceWaits, volumes, mounts, swarm, chunks, startLists, isInBucket } = state;
  const { inventory, onDemand, projects, quotas } = state;
  const { driver, nodeIp } = driverDeps;
  const refs = await openRuntimeRefs(
    { log: log.child({ module: "refs" }), clock, catalog, records, facts, nodeIp },
    state.takeReadRefs?.(),
  );
  const memory = createMemoryAdmission(state, () => sandboxes.reclaimer, availableMemory);
  const cleanupPlans = new CleanupPlans({
    log: log.child({ module: "mounts" }),
    random,
    catalog,
    inventory,
  });
  const sandboxes: Sandboxes = new Sandboxes({
    imageSupply,
    projectSuspensions,
    log: log.child({ module: "sandboxes" }),
    clock,
    random,
    tracer,
    nodeId,
    queues,
    catalog,
    hub,
    isolateGuests,
    readNodeCertificates,
    space,
    volumes,
    startLists,
    projects,
    quotas,
    ended: new EndedSandboxes({ log, clock, catalog, folders, dir: dirs.ended }),
    refs,
    driver,
    foreignSandboxes,
    memory,
    memoryBrake,
    cleanupPlans,
    getDurabilityHooks: () => state.getUpperLayers().durability.sandboxHooks,
    awaitChanges: () => state.getUpperLayers().durability.awaitChanges(),
    dir: dirs.sandboxes,
    poolSize: config.sandbox_pool_size,
    cpuCount: usableCores(),
    onStarted: (milliseconds) => metrics.sandboxStarted(milliseconds),
    onWoken: (milliseconds) => metrics.sandboxWoken(milliseconds),
  });
  const transfers = createTransfers(state, driverDeps, (id) => replicas.snapshot(id));
  const sharedBases =
    driver.bases &&
    new SharedBases({
      log: log.child({ module: "bases" }),
      queues,
      catalog,
      content: state.content,
      transport,
      members,
      nodes,
      bases: driver.bases,
      collector: transfers.collector,
      snapshotLayers: transfers.snapshotLayers,
    });
  const replicas: ReplicasWorker = new ReplicasWorker({
    projectSuspensions,
    jobLog,
    log: log.child({ module: "replicas" }),
    clock,
    tracer,
    queues,
    catalog,
    records,
    facts,
    store,
    folders,
    isolateGuests,
    readNodeCertificates,
    space,
    spaceWaits,
    swarm,
    chunks,
    startLists,
    onDemand,
    projects,
    sharedBoots: new SharedBoots({
      clock,
      catalog,
      records,
      transport,
      members,
      nodes,
      isolateGuests,
      snapshotLayers: transfers.snapshotLayers,
      findReplica: (id) => replicas.made(id),
    }),
    snapshotLayers: transfers.snapshotLayers,
    holdStored: (artifact, signal) =>
      holdStored(
        { store, folders, facts, content: state.content, files: transfers.files },
        artifact,
        signal,
      ),
    driver,
    nodeIp,
    templatesDir: dirs.templates,
    concurrency: config.concurrent_boots,
    isHeldElsewhere: (artifact) =>
      isHeldElsewhere({ clock, catalog, nodes, isInBucket }, nodeId, artifact),
    inUse: (templateId, generation) =>
      // When the folders have moved or the record is unreadable, sandboxes may use it unseen.
      mounts.changed() !== undefined ||
      catalog.quarantinedRow("template", templateId) !== undefined ||
      (generation === undefined
        ? sandboxes.uses(templateId)
        : sandboxes.runsOn(templateId, generation)),
  });
  const clusterRefs = createClusterRefs({
    catalog,
    transport,
    members,
    nodes,
    isUp,
    refs,
    assertReplica: (id) => assertReplica(state, id),
  });
  const sandboxRpc = createSandboxRpc({
    clock,
    records,
    transport,
    members,
    nodes,
    random,
    queues,
    liveness: state.liveness,
    inventory,
    factBatches: state.factBatches,
    factDeposits: state.factDeposits,
    listArbiters: state.listArbiters,
    sandboxes,
    ownVolumes: (...input) => volumeService.own(...input),
  });
  const leases = new GuestLeases({ projectSuspensions, clock, queues, hub, sandboxes });
  const diskHolders = new DiskHolders({ volumes, sandboxes, leases });
  const volumeService = createVolumeService({
    nodeId,
    space,
    volumes,
    inventory,
    quotas,
    diskHolders,
    sandboxes,
    driver,
    others: () => members.others(),
    fetchVolumes: (...input) => sandboxRpc.volumes(...input),
    fetchSandboxes: (nodeId, key) => sandboxRpc.listNeeding(nodeId, key),
    publishesNeeds: (nodeId) => !isTooOld(nodes.get(nodeId) ?? {}),
    claimName: (key, create, signal) => sandboxRpc.claimVolume(key, create, { signal }),
  });
  const compatScan = new CompatScanWorker({
    log: log.child({ module: "compat" }),
    clock,
    queues,
    catalog,
    facts,
  });
  return {
    ...driverDeps,
    ...createEgress(state, driver, sandboxes, driverDeps.proxy),
    sandboxRpc,
    volumeService,
    cleanupPlans,
    leases,
    diskHolders,
    sandboxes,
    replicas,
    refs,
    clusterRefs,
    compatScan,
    memory,
    transfers,
    sharedBases,
  };
}

/** Created after the runtime: snapshots, commits and deliveries of sandboxes need artifacts too. */
export function createSnapshotWork(
  state: State,
  { driver, sandboxes, replicas, refs, transfers }: Runtime,
  { cleanup, files }: Pick<Work, "cleanup" | "files">,
  starts: SandboxStarts,
): SnapshotsWorker {
  const { jobLog, log, clock, random, bulk, queues, catalog, records, facts } = state;
  const { store, folders, nodes, dirs, space, swarm, provenances, templateQuota } = state;
  return new SnapshotsWorker({
    jobLog,
    log: log.child({ module: "snapshots" }),
    clock,
    random,
    bulk,
    queues,
    catalog,
    records,
    facts,
    store,
    folders,
    members: state.members,
    nodes,
    space,
    swarm,
    provenances,
    templateQuota,
    starts,
    driver,
    sandboxes,
    replicas,
    snapshotLayers: transfers.snapshotLayers,
    refs,
    files,
    listPackages: listRootfsPackages,
    templatesDir: dirs.templates,
    workDir: dirs.work,
    release: (id, { jobId }) => cleanup.release(id, { jobId, isUrgent: true }),
    onOperationEnd: (operation) => state.metrics.snapshotOperationEnded(operation),
  });
}
