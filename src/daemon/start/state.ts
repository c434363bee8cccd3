/** Opens a daemon's state, in order: folders, catalog, artifacts, and its side of the cluster. */
import { readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import {
  AppError,
  CHUNK_STORE_FOLDER,
  KeyedLock,
  areAllUpgraded,
  noChunkStore,
  type ArtifactStore,
  type Catalog,
  type ChunkStore,
  type Clock,
  type ContentStore,
  type Folders,
} from "../../domain/index.ts";
import { makeFolders } from "../../system/durable.ts";
import {
  createCluster,
  openDataChannels,
  zlibCompressor,
  type Cluster,
  type ClusterOptions,
  type Swarm,
} from "../../gossip/index.ts";
import {
  FileContentStore,
  PackStore,
  createAudit,
  openArtifactStore,
} from "../../storage/index.ts";
import { createAccessTokens, type AccessTokens } from "../control/access/access-tokens.ts";
import { createNameTurns } from "../control/access/name-turns.ts";
import { createProjects, type Projects } from "../control/access/projects.ts";
import { createAuditTrail, type AuditTrail } from "../control/access/audit-trail.ts";
import type { AllNodeDeps } from "../control/deps/node-deps.ts";
import { whyOutOfTouch } from "../control/records/agreement.ts";
import { createJobRpc, type JobRpc } from "../control/jobs/job-rpc.ts";
import {
  createHolderRpc,
  createSpaceRpc,
  type HolderRpc,
  type SpaceRpc,
} from "../control/disk/disk-rpc.ts";
import { openPreexistingFiles, type PreexistingFiles } from "../control/disk/preexisting.ts";
import { pinnedFolders } from "../control/disk/pinned-folders.ts";
import { createPins, noPins, type Pins } from "../control/disk/pins.ts";
import { noMounts, watchMounts, type Mounts } from "../control/disk/mounts.ts";
import { createImagePackMeter } from "../control/disk/image-packs.ts";
import { createDiskMeter, type DiskMeter } from "../control/disk/meter.ts";
import { SpaceWaits } from "../control/disk/space-waits.ts";
import { createSpace, type Space } from "../control/disk/space.ts";
import { SpareSpace } from "../control/disk/spare-space.ts";
import { Volumes } from "../control/volumes/volume-store.ts";
import { realFolders } from "../host/effects/folders.ts";
import { createFindAudience } from "../control/records/event-owners.ts";
import { createEventHub, publishEntries } from "../control/records/events.ts";
import { createJobLog, type JobLog } from "../control/jobs/job-log.ts";
import { withJobTraces } from "../control/jobs/job-traces.ts";
import { followArbiters, type ListArbiters } from "../control/inventory/arbiters.ts";
import { FactDeposits } from "../control/inventory/fact-deposits.ts";
import { FactBatches } from "../control/inventory/fact-batches.ts";
import { Inventory } from "../control/inventory/inventory.ts";
import { createLeaderships } from "../control/records/leaderships.ts";
import { FormationState } from "../control/cluster/formation-state.ts";
import { openMembership, type Membership } from "../control/cluster/membership.ts";
import { createPackageLists, type PackageLists } from "../control/artifacts/package-lists.ts";
import { createProvenances, type Provenances } from "../control/artifacts/provenance.ts";
import { createNodes } from "../control/records/nodes.ts";
import {
  createFacts,
  createRecords,
  holdBackNewKinds,
  readRecords,
} from "../control/records/records.ts";
import { withFailFast } from "../control/rpc/fail-fast.ts";
import { withForwarding } from "../control/rpc/forwarding.ts";
import { Quotas } from "../control/quotas/quotas.ts";
import { createTemplateQuota, type TemplateQuota } from "../control/quotas/template-quota.ts";
import { TemplateSizes } from "../control/quotas/template-sizes.ts";
import { ArtifactHolds } from "../control/artifacts/holds.ts";
import type { ImageSupply } from "../control/artifacts/image-supply.ts";
import { OnDemandIndex } from "../control/artifacts/on-demand-index.ts";
import { createCoverage } from "../control/replicas/coverage.ts";
import { WorkQueues } from "../../system/work/work-queues.ts";
import { volumeFileSystem } from "../../images/volume-image.ts";
import { LayerMacs } from "../../runtime/disk/layer-macs.ts";
import { LayeredDisks } from "../../runtime/disk/layered-disks.ts";
import { NodeLocks } from "../../runtime/disk/shared-locks.ts";
import { createVolumeImages } from "../../runtime/disk/volume-images.ts";
import { listExtents } from "../../system/files/file-extents.ts";
import { makePrivate } from "../host/create-data-folder.ts";
import { endScratchVms } from "../../runtime/drivers.ts";
import type { OpenedBucket } from "./bucket-files.ts";
import { createChunks, openChunkFiles, type Chunks, type OpenedChunkFiles } from "./chunks.ts";
import { assertKnownFormats } from "./formats.ts";
import { followCertificates } from "../../system/certificates.ts";
import { isolatesGuests, markNewDataFolder } from "../host/guest-network.ts";
import { migrateDataFolder } from "../../migrations/data-folder.ts";
import { toPresentCatalog, toPresentRegisters } from "../../migrations/records/present-records.ts";
import type { DaemonDeps } from "./deps.ts";
import { readRefsAhead, type RefsAhead } from "./refs-ahead.ts";
import { createCatchUp } from "../control/records/catch-up.ts";
import { listOwnRecords } from "../control/cluster/own-records.ts";
import { ImageDamage } from "../control/artifacts/image-damage.ts";
import type { UpperLayers } from "./upper-layers.ts";
import { ProjectSuspensions } from "../control/records/project-suspensions.ts";
import { type WithinLimit, Reservations } from "../control/limits/reservations.ts";

export type Closers = (() => Promise<void>)[];

export const DIRECTORIES = [
  "catalog",
  "artifacts",
  "templates",
  "snapshots",
  "sandboxes",
  "ended",
  "volumes",
  "volume-snapshots",
  "builds",
  "uploads",
  "work",
] as const;
/** What the data folder gets only when it is needed. */
const LATER_ENTRIES = ["content", "copies", "history", "layer-macs", "daemon.log"];
export type Directories = Readonly<Record<(typeof DIRECTORIES)[number], string>>;

/** This node's folders and its disk. */
export interface DiskState {
  readonly dirs: Directories;
  readonly meter: DiskMeter;
  readonly space: Space;
  readonly spaceWaits: SpaceWaits;
  readonly volumes: Volumes;
  /** Data that stays although no record refers to it. */
  readonly pins: Pins;
  readonly artifactHolds: ArtifactHolds;
  /** Serialises, by artifact id, whatever creates or removes its bytes. */
  readonly artifactLocks: KeyedLock;
  /** Files that are older than this catalog. */
  readonly preexisting: PreexistingFiles | undefined;
  /** Whether the folders are still those that were opened. */
  readonly mounts: Mounts;
}

/** This node's side of the cluster, and what it knows of the other members. */
export interface ClusterState {
  readonly cluster: Cluster;
  /** Fetches artifacts from other nodes after verifying their provenance. */
  readonly swarm: Pick<Swarm, "fetch" | "onDamaged">;
  readonly paceUpload: Swarm["paceUpload"];
  /** Artifacts that guests here read on demand. */
  readonly chunks: ChunkStore;
  /** What serves them. Absent on a host without chunk files. */
  readonly chunkServices?: Chunks;
  readonly startLists?: Chunks["startLists"];
  /** Absent unless one is configured. */
  readonly openedBucket?: OpenedBucket;
  /** Reports whether the bucket works, and has these bytes. */
  readonly isInBucket: (digest: string) => boolean;
  readonly provenances: Provenances;
  readonly packageLists: PackageLists;
  readonly membership: Membership;
  readonly formation: FormationState;
  /** The sandboxes and volumes of all members, also of those that are down. */
  readonly inventory: Inventory;
  readonly factBatches: FactBatches;
  readonly factDeposits: FactDeposits;
  readonly listArbiters: ListArbiters;
  readonly onDemand: OnDemandIndex;
  readonly imageDamage: ImageDamage;
  /** By node id: how many of its replicas are ready. */
  readonly coverage: ReturnType<typeof createCoverage>;
  /** Requests to other members about jobs. */
  readonly jobRpc: JobRpc;
  readonly holderRpc: HolderRpc;
  readonly spaceRpc: SpaceRpc;
  readonly accessTokens: AccessTokens;
  readonly withinLimit: WithinLimit;
  readonly projects: Projects;
  readonly quotas: Quotas;
  readonly templateSizes: TemplateSizes;
  readonly templateQuota: TemplateQuota;
  /** Audit trails of all members. */
  readonly auditTrail: AuditTrail;
}

/** What is open before the node can convert images. */
export interface BaseState extends DaemonDeps, AllNodeDeps, DiskState, ClusterState {
  readonly projectSuspensions: ProjectSuspensions;
  readonly jobLog: JobLog;
  readonly getUpperLayers: () => UpperLayers;
  readonly takeReadRefs?: RefsAhead["take"];
}

/** Everything that is open before guests, builds and services start. */
export interface State extends BaseState {
  readonly imageSupply: ImageSupply;
}

/** The state of a real host, whose guests have files. */
export interface HostState extends State {
  readonly layeredDisks: LayeredDisks;
  readonly content: FileContentStore;
  readonly locks: NodeLocks;
  readonly spareSpace: SpareSpace;
}

async function makeDirectories(dataDir: string): Promise<Directories> {
  const made = DIRECTORIES.map(async (name) => {
    const path = join(dataDir, name);
    await makeFolders(path, 0o700).catch((cause: unknown) => {
      throw new AppError("config_invalid", `data_dir = ${dataDir}: ${path} cannot be created`, {
        cause,
      });
    });
    return [name, path] as const;
  });
  return Object.fromEntries(await Promise.all(made)) as Directories;
}

/**
 * Empties the scratch folder of the previous run. Call it only while this process holds the
 * catalog's lock. Trial guests that still run there are stopped first: later the driver could not
 * tell them from its own trials.
 */
async function emptyWork(dir: string, clock: Clock): Promise<void> {
  await endScratchVms(dir, clock);
  for (const name of await readdir(dir))
    await rm(join(dir, name), { recursive: true, force: true });
}

/** The host-specific parts of the state. The simulation supplies its own. */
export interface HostDeps {
  readonly dirs: Directories;
  readonly catalog: Catalog;
  readonly membership: Membership;
  readonly store: ArtifactStore;
  readonly content: ContentStore;
  readonly folders: Folders;
  readonly meter: DiskMeter;
  readonly volumes: Volumes;
  readonly getUpperLayers: () => UpperLayers;
  /** Used where there are no `chunkFiles`. */
  readonly chunks?: ChunkStore;
  readonly chunkFiles?: OpenedChunkFiles;
  readonly bucket?: OpenedBucket | undefined;
  readonly pins?: Pins;
  readonly preexisting?: PreexistingFiles;
  readonly mounts?: Mounts;
  readonly compress?: ClusterOptions["compress"];
  readonly dataChannels?: ClusterOptions["dataChannels"];
}

export async function openState(
  deps: DaemonDeps,
  getUpperLayers: () => UpperLayers,
  opened: Closers,
): Promise<Omit<HostState, "imageSupply">> {
  const { config, log, clock, random, bulk } = deps;
  const { readManifest, hashChunks } = bulk;
  const dataDir = config.data_dir;
  await assertKnownFormats(dataDir);
  await markNewDataFolder(dataDir);
  const dirs = await makeDirectories(dataDir);
  await makePrivate(dataDir, [...DIRECTORIES, ...LATER_ENTRIES], log);
  const mounts = watchMounts(dataDir, DIRECTORIES, log);
  const spareSpace = new SpareSpace(dirs.catalog, { log, clock });
  // Opening the catalog writes, and without a daemon nothing can be deleted.
  await spareSpace.release();
  const readAhead = readRefsAhead(log);
  const { catalog, membership } = await openMembership({
    readAhead,
    config,
    catalogDir: dirs.catalog,
    log,
    clock,
    random,
  });
  opened.push(() => catalog.close());
  await migrateDataFolder({ dataDir, catalog, clock, log });
  await spareSpace.keep();
  const preexisting = await openPreexistingFiles(catalog, dataDir, log);
  // Everything is kept until the first refresh, which precedes the first removal.
  const pins = createPins({ catalog, dataDir, preexisting });
  await emptyWork(dirs.work, clock);
  const chunksDir = join(dirs.artifacts, CHUNK_STORE_FOLDER);
  const packs = new PackStore({ dir: chunksDir, log, runTask: bulk.runPackTask });
  opened.push(() => packs.index.close());
  const store = await openArtifactStore({
    packs,
    dir: dirs.artifacts,
    workDir: dirs.work,
    log,
    readManifest,
    async whyKept(digest) {
      mounts.assertSame();
      await pins.refresh();
      return pins.whyBytes(digest);
    },
  });
  mounts.add("artifacts/sha256");
  const ready = followReady(catalog, config.node_id);
  const listTemplates = (artifactId: string): string[] => state.onDemand.templates(artifactId);
  const imagePacks = createImagePackMeter({ store, catalog, clock, listTemplates });
  deps.metrics.chunks.watchPacks(imagePacks);
  const meter = createDiskMeter({
    imagePacks,
    retiredBytes: () => store.packed?.retiredBytes() ?? 0,
    chunkStore: () => state.chunkServices?.status(),
    dir: dirs.work,
    clock,
    thresholds: config.storage_limits,
    counts: () => {
      const images = new Set(store.inventory().map(({ artifact }) => artifact.digest)).size;
      const snapshots = ready.size;
      return { volumes: images + volumes.list().length, snapshots };
    },
  });
  const folders = pinnedFolders(realFolders, { dataDir, pins, mounts, catalog });
  const content = await new FileContentStore(dataDir, log).load();
  const locks = new NodeLocks();
  const macs = new LayerMacs(dataDir, { readManifest, content, clock, random, log });
  const layeredDisks = new LayeredDisks({
    readManifest,
    hashChunks,
    listExtents,
    content,
    macs,
    locks,
    random,
  });
  const images = createVolumeImages(layeredDisks, volumeFileSystem);
  const getCopyHooks = () => getUpperLayers().durability.volumeHooks;
  const volumes = new Volumes({ folders, images, dirs, clock, log, getCopyHooks });
  await volumes.load();
  const dataChannels = openDataChannels({
    p2p_listen: config.p2p_listen,
    swarm_port: config.swarm_port,
    clock,
    random,
    log: log.child({ module: "lanes" }),
  });
  const chunkFiles = await openChunkFiles(deps, packs, opened);
  const bucket =
    config.bucket_url === ""
      ? undefined
      : (await import("./bucket-files.ts")).openBucket(deps, opened);
  const state: BaseState = createState(
    deps,
    {
      dirs,
      catalog,
      membership,
      chunkFiles,
      bucket,
      content,
      store,
      folders,
      meter,
      volumes,
      pins,
      mounts,
      preexisting,
      compress: zlibCompressor,
      dataChannels,
      getUpperLayers,
    },
    opened,
  );
  opened.push(await macs.start(state.queues));
  return { ...state, content, locks, layeredDisks, spareSpace, takeReadRefs: readAhead.take };
}

/** Creates the state over any host. Touches no disk or network by itself. */
export function createState(deps: DaemonDeps, host: HostDeps, opened: Closers): BaseState {
  const { config, log, clock, random, metrics } = deps;
  const { dirs, membership, store, folders, meter, compress, dataChannels } = host;
  const catalog = toPresentCatalog(host.catalog);
  const { pins = noPins, mounts = noMounts, preexisting, volumes, getUpperLayers } = host;
  const queues = new WorkQueues({
    clock,
    log: log.child({ module: "work" }),
    onRun: (...run) => metrics.workRan(...run),
  });
  const hub = createEventHub(clock, random, createFindAudience(catalog));
  const unsubscribe = publishEntries(catalog, hub);
  opened.push(async () => unsubscribe());
  const factBatches: FactBatches = new FactBatches({
    clock,
    queues,
    facts: createFacts(catalog, clock, config.node_id),
    getDeposits: () => factDeposits,
    hasOtherMembers: () => members.nodes().length > 1,
    findQuota: (project) => records.get("project", project)?.project,
  });
  const { facts } = factBatches;
  const space = createSpace({
    nodeId: config.node_id,
    meter,
    clock,
    log: log.child({ module: "space" }),
    onRefused: (what) => metrics.writeRefused(what),
  });
  const jobLog = createJobLog(catalog, hub, clock, log);
  opened.push(() => jobLog.flush());
  const cluster = createCluster({
    nodeId: config.node_id,
    // Members exchange records in the form in which they are stored.
    catalog: host.catalog,
    clock,
    random,
    log: log.child({ module: "cluster" }),
    sessionTermMs: config.session_term * 1_000,
    store: swarmStore(store, space),
    ...(host.chunkFiles && { chunks: host.chunkFiles }),
    ...(host.bucket && { bucket: host.bucket.files }),
    ...(compress === undefined ? {} : { compress }),
    ...(dataChannels === undefined ? {} : { dataChannels }),
    presharedKey: () => membership.presharedKey(),
    identity: membership,
    listFingerprints: () =>
      listOwnRecords(readRecords(catalog)).map(({ fingerprint }) => fingerprint),
    uploadLimitBps: config.upload_limit * 1024 * 1024,
    onForgotten: (entry) => {
      facts
        .restate(entry)
        .catch((err: unknown) => log.warn("a fact could not be published again", { err }));
    },
    publishHolding: (artifactId, holding) => facts.put("holding", artifactId, holding),
  });
  opened.push(() => cluster.stop());
  opened.push(() => factBatches.stop());
  const { members, liveness, elections } = cluster;
  const reach = { members, liveness, clock };
  const transport = withForwarding(withFailFast(cluster.transport, reach), reach);
  const nodes = createNodes(catalog, members, liveness, () => meter.latest());
  const listArbiters = followArbiters({ members, nodes, isUp: (nodeId) => liveness.isUp(nodeId) });
  const factDeposits = new FactDeposits({
    clock,
    queues,
    transport,
    members,
    liveness,
    listArbiters,
    adopt: (...deposits) => cluster.replication.adopt(...deposits),
  });
  opened.push(factDeposits.stop);
  const inventory = new Inventory({ catalog, facts, members, hub, clock, queues });
  opened.push(async () => inventory.stop());
  const registers = toPresentRegisters(holdBackNewKinds(cluster.registers, nodes), () =>
    areAllUpgraded(members, nodes),
  );
  const formation = new FormationState({
    clock,
    nodeId: config.node_id,
    members,
    hasSecret: config.cluster_secret_file !== "",
    departure: deps.departure ?? { hasLeft: false },
  });
  const records = withJobTraces(formation.guard(createRecords(catalog, registers)), deps.tracer);
  const catchUp = createCatchUp(cluster, clock);
  const node: DaemonDeps & AllNodeDeps = {
    ...deps,
    nodeId: config.node_id,
    queues,
    catalog,
    records,
    facts,
    hub,
    dataDir: config.data_dir,
    store,
    content: host.content,
    folders,
    transport,
    members,
    liveness,
    nodes,
    leaderships: createLeaderships(elections, clock, log),
    isUp: (nodeId) => liveness.isUp(nodeId),
    isInTouch: () => whyOutOfTouch({ cluster, mounts }) === "",
    catchUp,
    isolateGuests: isolatesGuests(config),
    readNodeCertificates: followCertificates(config.ca_file),
  };
  const jobRpc = createJobRpc({ transport, members });
  const holderRpc = createHolderRpc({ transport, members });
  const { provenances, packageLists, swarm } = createProvenanceServices(node, {
    membership,
    cluster,
    holderRpc,
  });
  const onDemand = new OnDemandIndex(catalog);
  const isInBucket = (digest: string) => host.bucket?.files.isAvailable(digest) === true;
  const imageDamage = new ImageDamage(store);
  const describeDamage = (digest: string) => imageDamage.describe(digest);
  const chunkServices =
    host.chunkFiles &&
    createChunks(
      node,
      {
        cache: host.chunkFiles.cache,
        images: host.chunkFiles.images,
        prepared: host.chunkFiles.prepared,
        provenances,
        swarm: cluster.swarm,
        pins,
        space,
        describeDamage,
        bucketLists: host.bucket?.bucketLists,
      },
      opened,
    );
  const withName = createNameTurns({
    clock,
    transport,
    members,
    nodes,
    catchUp,
  });
  const { withinLimit } = new Reservations({ clock, random, records, members, transport, catchUp });
  const projects = createProjects({
    clock,
    catalog,
    records,
    nodes,
    withName,
    withinLimit,
  });
  const projectSuspensions = new ProjectSuspensions(projects);
  const accessTokens = createAccessTokens({
    log,
    clock,
    random,
    catalog,
    records,
    projects,
    projectSuspensions,
    hasTokenFile: config.api_token_file !== "",
    withName,
    withinLimit,
  });
  const audit = createAudit(catalog.table("audit"), clock, (keys) =>
    catalog.merge([], { local: keys.map((key) => ({ table: "audit", key })), sync: false }),
  );
  const auditTrail = createAuditTrail({
    log,
    clock,
    catalog,
    transport,
    members,
    audit,
  });
  opened.push(async () => {
    accessTokens.stop();
    auditTrail.stop();
  });
  const templateSizes = new TemplateSizes({ catalog, nodes });
  const findHoldings = () => getUpperLayers().findHoldings();
  const quotas = new Quotas({
    clock,
    hub,
    transport,
    members,
    liveness,
    listArbiters,
    factDeposits,
    projects,
    inventory,
    templateSizes,
    findHoldings,
  });
  opened.push(async () => quotas.stop());
  return {
    ...node,
    jobLog,
    dirs,
    meter,
    space,
    spaceWaits: new SpaceWaits({ nodeId: config.node_id, clock, space }),
    volumes,
    pins,
    spaceRpc: createSpaceRpc({ transport, members }, space),
    artifactHolds: new ArtifactHolds(),
    artifactLocks: new KeyedLock(),
    preexisting,
    mounts,
    paceUpload: (receiver, bytes) => cluster.swarm.paceUpload(receiver, bytes),
    cluster,
    membership,
    formation,
    inventory,
    factBatches,
    factDeposits,
    listArbiters,
    jobRpc,
    holderRpc,
    getUpperLayers,
    provenances,
    packageLists,
    swarm,
    chunks: chunkServices?.chunks ?? host.chunks ?? noChunkStore,
    chunkServices,
    startLists: chunkServices?.startLists,
    openedBucket: host.bucket,
    isInBucket,
    accessTokens,
    withinLimit,
    projects,
    projectSuspensions,
    quotas,
    templateSizes,
    templateQuota: createTemplateQuota(quotas, templateSizes, { clock, catchUp }),
    auditTrail,
    onDemand,
    imageDamage,
    coverage: createCoverage({ clock, catalog, nodes }),
  };
}

/** Creates the provenance and package-list services, and a swarm that uses them. */
function createProvenanceServices(
  node: DaemonDeps & AllNodeDeps,
  {
    cluster: { swarm },
    holderRpc,
    membership,
  }: Pick<State, "cluster" | "holderRpc" | "membership">,
): Pick<State, "provenances" | "packageLists" | "swarm"> {
  const { version, log, clock, nodeId, catalog, store, members, isUp } = node;
  const provenances = createProvenances({
    version,
    log: log.child({ module: "provenance" }),
    clock,
    nodeId,
    members,
    signer: () => membership.signer(),
    onRefused: () => node.metrics.provenanceRefused(),
  });
  const packageLists = createPackageLists({
    log: log.child({ module: "packages" }),
    nodeId,
    catalog,
    store,
    isUp,
    holderRpc,
  });
  return {
    provenances,
    packageLists,
    swarm: {
      onDamaged: (listener) => swarm.onDamaged(listener),
      async fetch(artifact, options) {
        if (artifact.provenance !== undefined) await provenances.assertValid(artifact);
        await swarm.fetch(artifact, options);
        void packageLists.follow(artifact).catch(() => undefined);
      },
    },
  };
}

/** Keeps the ids of the replicas that are ready on this node. */
function followReady(catalog: Catalog, nodeId: string): ReadonlySet<string> {
  const ready = new Set<string>();
  for (const { id, value } of catalog.list("replica", { owner: nodeId })) {
    if (value?.status === "READY") ready.add(id);
  }
  catalog.subscribe(({ kind, id, owner }) => {
    if (kind !== "replica" || owner !== nodeId) return;
    if (catalog.get(owner, kind, id)?.value?.status === "READY") ready.add(id);
    else ready.delete(id);
  });
  return ready;
}

/** The artifact store for the swarm, which reserves disk space before it begins a file. */
const swarmStore = (store: ArtifactStore, space: Space): ClusterOptions["store"] => ({
  packed: store.packed,
  find: (artifactId) => store.find(artifactId),
  findDigest: (digest) => store.findDigest(digest),
  manifest: (digest) => store.manifest(digest),
  inventory: () => store.inventory(),
  readChunks: (digest, indexes) => store.readChunks(digest, indexes),
  openPartial: (artifact, manifest) => store.openPartial(artifact, manifest),
  partialManifest: (digest) => store.partialManifest(digest),
  isSuspect: (digest) => store.isSuspect(digest),
  addSidecar: (digest, sidecar) => store.addSidecar(digest, sidecar),
  reserveSpace: (bytes) => space.reserve(bytes, "fetch"),
});
