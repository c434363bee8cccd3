/** The part of the composition root that runs guests: driver, sandboxes, replicas, references. */
import { networkInterfaces, totalmem } from "node:os";
import {
  AppError,
  LIMITS,
  type DriverSnapshot,
  type RuntimeDriver,
  type ForeignSandboxes,
  type CheckpointFiles,
} from "../../domain/index.ts";
import { zlibCompressor, type Compressor } from "../../gossip/index.ts";
import { readManifest } from "../host/bulk/file-manifest.ts";
import { createCheckpointFiles } from "../host/effects/checkpoint-files.ts";
import { availableMemory } from "../host/effects/memory.ts";
import { isHeldElsewhere } from "../control/artifacts/builder.ts";
import type { DaemonDeps } from "./deps.ts";
import { createClusterRefs, type ClusterRefs } from "../control/refs/ref-rpc.ts";
import { createDriver, createForeignSandboxes } from "../runtime/drivers.ts";
import { openRuntimeRefs, type RuntimeRefs } from "../control/refs/runtime-refs.ts";
import { MemoryAdmission } from "../control/sandboxes/memory-admission.ts";
import { EndedSandboxes } from "../control/sandboxes/ended.ts";
import { createSandboxRpc, type SandboxRpc } from "../control/sandboxes/sandbox-rpc.ts";
import { Sandboxes } from "../control/sandboxes/sandboxes.ts";
import { createVolumeService, type NodeVolumes } from "../control/volumes/volume-service.ts";
import { isolatesGuests, NodeNetworkWatcher } from "./guest-network.ts";
import type { Closers, State } from "./state.ts";
import type { Work } from "./builds.ts";
import { CompatScanWorker } from "../control/replicas/compat-scan.ts";
import { ReplicasWorker } from "../control/replicas/replicas.ts";
import { SharedBases } from "../control/replicas/shared-base.ts";
import { SnapshotsWorker } from "../control/snapshots/snapshot-work.ts";

/** The driver, and how this node describes it to others. */
interface DriverDeps {
  readonly driver: RuntimeDriver;
  /** Why this driver was chosen. */
  readonly detail: () => string;
  /** Why the driver does not respond; undefined while it does. */
  readonly failure?: () => string | undefined;
  readonly nodeIp: string;
  readonly checkpointFiles: CheckpointFiles;
  /** Absent where checkpoints travel uncompressed. */
  readonly compress?: Compressor;
  /** Bytes of memory that new processes can use. Absent when there is enough. */
  readonly availableMemory?: () => Promise<number>;
}

/** Everything that runs guests, before artifacts can be made. */
export interface OpenedRuntime extends DriverDeps {
  readonly sandboxes: Sandboxes;
  readonly replicas: ReplicasWorker;
  /** References of this node's sandboxes to templates. */
  readonly refs: RuntimeRefs;
  /** Requests about other nodes' sandboxes. */
  readonly sandboxRpc: SandboxRpc;
  readonly volumeService: NodeVolumes;
  /** Runtime refs of all members. */
  readonly clusterRefs: ClusterRefs;
  readonly compatScan: CompatScanWorker;
  readonly memory: MemoryAdmission;
}

export interface Runtime extends OpenedRuntime {
  readonly snapshotWork: SnapshotsWorker;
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
  { config, clock }: DaemonDeps,
  available: DriverDeps["availableMemory"] = () => Promise.resolve(Infinity),
): MemoryAdmission {
  const { node_id: nodeId, memory_reserve: wanted } = config;
  const ofHost = Math.min(LIMITS.memoryReserveBytes, totalmem() * LIMITS.memoryReserveShare);
  const reserveBytes = wanted === "auto" ? ofHost : wanted * 1024 ** 2;
  return new MemoryAdmission({ nodeId, available, reserveBytes, totalBytes: totalmem(), clock });
}

export async function openRuntime(
  deps: DaemonDeps,
  state: State,
  opened: Closers,
): Promise<OpenedRuntime> {
  const { config, log, clock, random, bulk } = deps;
  const { sandboxes: sandboxesDir, templates: templatesDir } = state.dirs;
  const nodeNetwork = new NodeNetworkWatcher({ config, catalog: state.catalog, clock });
  opened.push(async () => nodeNetwork.stop());
  await nodeNetwork.start();
  log.info("the guests' network is set", { guest_network: nodeNetwork.current().mode });
  const made = await createDriver({
    nodeNetwork,
    ...traces(state),
    requested: config.driver,
    execDriver: config.exec_driver,
    guestDir: config.guest_dir,
    trialMs: config.kvm_trial_timeout_ms,
    cpu: config.guest_cpu,
    cgroups: config.cgroups,
    stateDir: config.data_dir,
    sandboxesDir,
    templatesDir,
    buildsDir: state.dirs.builds,
    clock,
    random,
    log: log.child({ module: "runtime" }),
    readManifest: bulk.readManifest,
    ...(state.chunkServices && { disks: state.chunkServices.disks }),
  });
  opened.push(() => made.driver.close({ keepSandboxes: true }));
  const foreignSandboxes = createForeignSandboxes({ own: made.driver.name, sandboxesDir, clock });
  const own = { foreignSandboxes, nodeIp: ownAddress(), availableMemory };
  const reading = { clock, readLarge: bulk.readManifest, readSmall: readManifest };
  const moving = { checkpointFiles: createCheckpointFiles(reading), compress: zlibCompressor };
  return createRuntime(deps, state, { ...made, ...own, ...moving });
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
  const versions = { guest_image_version, agent_version, kernel_version, extra };
  return { hasSnapshotsBy, last: { driver: last.driver, versions } };
}

/** Creates the runtime over any driver. */
export async function createRuntime(
  deps: DaemonDeps,
  state: State,
  {
    foreignSandboxes,
    availableMemory,
    ...driverDeps
  }: DriverDeps & { readonly foreignSandboxes?: ForeignSandboxes },
): Promise<OpenedRuntime> {
  const { driver, nodeIp } = driverDeps;
  const { config, log, clock, random, metrics, tracer } = deps;
  const { catalog, records, facts, hub, jobLog } = state;
  const { dirs, store, folders, space, volumes, mounts, cluster, swarm, nodes } = state;
  const isolateGuests = isolatesGuests(config);
  const refDeps = { catalog, records, facts, clock, log: log.child({ module: "refs" }), nodeIp };
  const refs = await openRuntimeRefs(refDeps, state.takeReadRefs?.());
  const memory = createMemoryAdmission(deps, availableMemory);
  const sandboxes = new Sandboxes({
    queues: state.queues,
    catalog,
    ended: new EndedSandboxes({ catalog, folders, dir: dirs.ended, clock, log }),
    refs,
    driver,
    ...(foreignSandboxes === undefined ? {} : { foreignSandboxes }),
    hub,
    space,
    volumes,
    memory,
    quotas: state.quotas,
    clock,
    random,
    tracer,
    log: log.child({ module: "sandboxes" }),
    nodeId: config.node_id,
    dir: dirs.sandboxes,
    poolSize: config.sandbox_pool_size,
    isolateGuests,
    onStarted: (milliseconds) => metrics.sandboxStarted(milliseconds),
    onWoken: (milliseconds) => metrics.sandboxWoken(milliseconds),
  });
  const replicas: ReplicasWorker = new ReplicasWorker({
    queues: state.queues,
    bases: createSharedBases(deps, state, driver, (id) => replicas.made(id)),
    catalog,
    records,
    facts,
    store,
    swarm,
    chunks: state.chunks,
    onDemand: state.onDemand,
    driver,
    folders,
    jobLog,
    space,
    clock,
    tracer,
    log: log.child({ module: "replicas" }),
    nodeIp,
    templatesDir: dirs.templates,
    concurrency: config.concurrent_boots,
    isolateGuests,
    isHeldElsewhere: (artifact) => isHeldElsewhere({ ...state, clock }, config.node_id, artifact),
    inUse: (templateId, generation) =>
      // When the folders have moved or the record is unreadable, sandboxes may use it unseen.
      mounts.changed() !== undefined ||
      catalog.quarantinedRow("template", templateId) !== undefined ||
      (generation === undefined
        ? sandboxes.uses(templateId)
        : sandboxes.runsOn(templateId, generation)),
  });
  const clusterRefs = createClusterRefs({
    refs,
    nodes,
    transport: cluster.transport,
    members: cluster.members,
    assertReplica: (id) => assertReplica({ facts }, id),
  });
  const rpc = createRpcServices(deps, state, { driver, sandboxes });
  const compatScan = new CompatScanWorker({
    queues: state.queues,
    catalog,
    facts,
    clock,
    log: log.child({ module: "compat" }),
  });
  return { ...driverDeps, ...rpc, sandboxes, replicas, refs, clusterRefs, compatScan, memory };
}

function createSharedBases(
  { config, clock, random }: DaemonDeps,
  { cluster, catalog, records, facts, nodes, store, folders, provenances }: State,
  driver: RuntimeDriver,
  findReplica: ReplicasWorker["made"],
): SharedBases {
  const { transport, members } = cluster;
  const publishing = { records, facts, store, folders, provenances, clock, random };
  const own = { driver, findReplica, isolateGuests: isolatesGuests(config) };
  return new SharedBases({ transport, members, catalog, nodes, ...publishing, ...own });
}

/** Creates the RPC client and handlers for sandboxes and volumes, and the volume service. */
function createRpcServices(
  { config, clock }: DaemonDeps,
  { cluster, nodes, space, volumes, inventory, quotas }: State,
  { driver, sandboxes }: Pick<OpenedRuntime, "driver" | "sandboxes">,
): Pick<OpenedRuntime, "sandboxRpc" | "volumeService"> {
  const sandboxRpc = createSandboxRpc({
    nodes,
    sandboxes,
    transport: cluster.transport,
    members: cluster.members,
    inventory,
    clock,
    ownVolumes: (key) => volumeService.own(key),
  });
  const volumeService = createVolumeService({
    nodeId: config.node_id,
    volumes,
    quotas,
    inventory,
    sandboxes,
    driver,
    space,
    others: () => cluster.members.others(),
    fetchVolumes: (nodeId, key) => sandboxRpc.volumes(nodeId, key),
    claimName: (key, create) => sandboxRpc.claimVolume(key, create),
  });
  return { sandboxRpc, volumeService };
}

/** Created after the runtime: snapshots, commits and deliveries of sandboxes need artifacts too. */
export function createSnapshotWork(
  { clock, log, random }: DaemonDeps,
  state: State,
  { driver, sandboxes, replicas, refs }: OpenedRuntime,
  { cleanup, files }: Pick<Work, "cleanup" | "files">,
): SnapshotsWorker {
  const { catalog, records, facts, jobLog, dirs, store, folders, space, nodes } = state;
  return new SnapshotsWorker({
    queues: state.queues,
    catalog,
    records,
    facts,
    jobLog,
    store,
    folders,
    space,
    nodes,
    driver,
    sandboxes,
    replicas,
    refs,
    files,
    provenances: state.provenances,
    templateQuota: state.templateQuota,
    clock,
    random,
    log: log.child({ module: "snapshots" }),
    templatesDir: dirs.templates,
    workDir: dirs.work,
    release: (id, { jobId }) => cleanup.release(id, { jobId, isUrgent: true }),
  });
}
