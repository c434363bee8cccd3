/**
 * Joins services, reconcilers and their triggers over any host: without a file, a listener or a
 * driver of its own. The simulation runs exactly this.
 */
import {
  imagePolicy,
  untilTick,
  type ClusterConfig,
  type Commands,
  type Queries,
} from "../../domain/index.ts";
import { checkReference } from "../images/source/source.ts";
import {
  createClusterService,
  type ClusterServiceDeps,
} from "../control/cluster/cluster-service.ts";
import { clusterView, refusedMessages } from "../control/cluster/cluster-view.ts";
import { createCollection } from "../control/artifacts/collection.ts";
import { createCommands, trimJobs } from "../control/commands.ts";
import { createCompat } from "../control/replicas/compat.ts";
import { createDeletions, type Deletions } from "../control/templates/deletions.ts";
import { createCancelJob } from "../control/jobs/job-cancel.ts";
import type { DaemonDeps } from "./deps.ts";
import { createQueries } from "../control/queries.ts";
import { createRetention, type Retention } from "../control/templates/retention.ts";
import type { Transport } from "../../gossip/index.ts";
import { isolatesGuests } from "./secrets.ts";
import { createSnapshots } from "../control/snapshots/snapshots.ts";
import type { Closers, State } from "./state.ts";
import type { Work } from "./builds.ts";
import { createBundles } from "./bundles.ts";
import type { Runtime } from "./runtime.ts";
import { recoverArtifacts, startWorkers } from "./workers.ts";
import { onlyCopies } from "../control/replicas/only-copies.ts";
import { clockWarning, isInSync, whyOutOfTouch } from "../control/records/agreement.ts";
import { createNodeFact } from "../control/cluster/node-fact.ts";
import { ResnapshotWorker } from "../control/replicas/resnapshot.ts";
import { allCaughtUp } from "../control/replicas/template-results.ts";

/** A deletion is resumed within this time when the node that ran it has died. */
const DELETIONS_MS = 5_000;
const RETENTION_MS = 60_000;
/** Period of the core's heartbeat, which writes the node's fact through the catalog. */
const ROUND_MS = 15_000;

/** Functions and values of the host and the process that the core needs. */
export interface HostDeps {
  readonly isDraining: () => boolean;
  readonly restart: (reason: string) => void;
  /** URL of the API; blank until it listens. */
  readonly address: () => string;
  readonly certificateEnd: () => number | undefined;
  readonly cpuCount: number;
  readonly memoryBytes: number;
}

/** The read side and the write side, and the workers that they share with the timers. */
interface Services {
  readonly queries: Queries;
  readonly commands: Commands;
  /** Connects to the cluster of that key. */
  readonly connect: (presharedKey: string) => Promise<Transport>;
  readonly deletions: Deletions;
  readonly resnapshot: ResnapshotWorker;
  readonly retention: Retention;
}

export interface Core extends Services {
  /** Publishes this node's fact. */
  readonly publishNode: () => Promise<unknown>;
  /** Enters the cluster and takes over what an earlier run left on this host. */
  recover(): Promise<void>;
  /** Starts the reconcilers, and timers for whatever no event triggers. */
  work(opened: Closers): Promise<void>;
  /** False when the heartbeat has not finished for several periods. */
  readonly alive: () => boolean;
}

export function createCore(
  deps: DaemonDeps,
  state: State,
  runtime: Runtime,
  work: Work,
  host: HostDeps,
): Core {
  const { config, log, clock, version } = deps;
  const { cluster, facts, jobLog, meter, records } = state;
  const publishNode = createNodeFact({
    facts,
    nodes: state.nodes,
    driver: runtime.driver,
    driverDetail: runtime.detail,
    ...(runtime.failure === undefined ? {} : { driverFailure: runtime.failure }),
    clock,
    log,
    meter,
    version,
    nodeIp: runtime.nodeIp,
    address: host.address,
    certificateEnd: host.certificateEnd,
    cpuCount: host.cpuCount,
    memoryBytes: host.memoryBytes,
    resnapshotIntervalMs: config.resnapshot_interval_ms,
    retention: {
      keep_last: config.retention_keep_last,
      unused_ttl_ms: config.retention_unused_ttl_ms,
      grace_ms: config.retention_grace_ms,
    },
    isFilled: () => isFilled(state),
    untoldAddresses: () => cluster.untoldAddresses(),
    auditHead: () => state.auditTrail.toldHead(),
  });
  const services = createServices(deps, state, runtime, work, { ...host, publishNode });
  let lastRound = clock.monotonic();
  return {
    ...services,
    publishNode,
    async recover() {
      await state.accessTokens.load();
      await cluster.start();
      await recoverArtifacts(work.artifacts, log);
      await runtime.sandboxes.recover();
      await publishNode();
    },
    async work(opened) {
      const reconcile = await startWorkers(deps, state, runtime, work, publishNode, opened);
      opened.push(() => runtime.sandboxes.close());
      services.resnapshot.start();
      opened.push(() => services.resnapshot.stop());
      const round = async () => {
        // A failed round counts as a heartbeat. One that hangs in the catalog's queue does not.
        await publishNode().finally(() => (lastRound = clock.monotonic()));
      };
      const timers = [
        every(deps, ROUND_MS, round),
        every(deps, 5_000, () => runtime.sandboxes.refresh()),
        every(deps, DELETIONS_MS, () => services.deletions.resume()),
        every(deps, RETENTION_MS, () => services.retention.pass()),
        every(deps, 30_000, reconcile),
        every(deps, 60_000, () => trimJobs(records)),
        every(deps, 60_000, () => state.auditTrail.log.trim(config.audit_rows)),
        every(deps, 60_000, () => jobLog.dropForgotten()),
      ];
      opened.push(async () => timers.forEach((stop) => stop()));
    },
    alive: () => clock.monotonic() - lastRound < 4 * ROUND_MS,
  };
}

/**
 * Repeats an activity, with a pause between the end of one run and the next, until it is stopped.
 */
export function every(
  { clock, log }: Pick<DaemonDeps, "clock" | "log">,
  milliseconds: number,
  work: () => unknown,
): () => void {
  let stopped = false;
  let timer: { cancel(): void };
  const next = () => {
    timer = clock.after(untilTick(clock, milliseconds), () => {
      void Promise.resolve()
        .then(work)
        .catch((error: unknown) => log.warn("a periodic activity failed", { err: error }))
        .finally(() => {
          if (!stopped) next();
        });
    });
  };
  next();
  return () => {
    stopped = true;
    timer.cancel();
  };
}

/** Actions on the daemon as a whole that services may trigger. */
interface Lifecycle extends Pick<HostDeps, "isDraining" | "restart"> {
  readonly publishNode: () => Promise<unknown>;
}

/** Renews outdated snapshots. Each one is a redo such as an operator would request. */
const createResnapshot = (
  { clock, log }: DaemonDeps,
  { catalog, records, nodes }: Pick<State, "catalog" | "records" | "nodes">,
  commands: () => Commands,
) =>
  new ResnapshotWorker({
    catalog,
    records,
    nodes,
    clock,
    log: log.child({ module: "resnapshot" }),
    redo: (templateId, nodeId, request_id) =>
      commands().redoTemplate(
        templateId,
        { request_id, redo_mode: "NODES", distribution_scope: [nodeId], memory_only: true },
        { requestId: request_id, actor: "resnapshot" },
      ),
  });

/** Services that change the cluster's membership. */
const createClusterCommands = (
  { config, clock, random, log }: DaemonDeps,
  { catalog, records, nodes, cluster, membership }: State,
  actions: Pick<ClusterServiceDeps, "connect" | "restart" | "view">,
) =>
  createClusterService({
    catalog,
    records,
    cluster,
    clock,
    random,
    ...actions,
    log: log.child({ module: "cluster" }),
    dataDir: config.data_dir,
    nodeId: config.node_id,
    catalogId: membership.catalogId,
    renewIdentity: (clusterId) => membership.renewIdentity(clusterId),
    onlyCopies: (nodeId) => onlyCopies({ catalog, records, nodes }, nodeId),
  });

function createServices(
  deps: DaemonDeps,
  state: State,
  runtime: Runtime,
  { artifacts, builds, cleanup, files }: Work,
  { isDraining, restart, publishNode }: Lifecycle,
): Services {
  const { config, log, clock, random, metrics } = deps;
  const { catalog, records, hub, jobLog, store, mounts, storage } = state;
  const { provenances, packageLists } = state;
  const { cluster, membership, nodes, leases, jobRpc, diskRpc, accessTokens, auditTrail } = state;
  const { sandboxes, sandboxRpc, replicas, refs, clusterRefs, snapshotWork } = runtime;
  const { members, transport } = cluster;
  const policy = imagePolicy(config);
  const outOfTouch = () => whyOutOfTouch({ cluster, mounts });
  const view = () => clusterView({ catalog, cluster, nodes, clock, coverage: state.coverage.read });
  const mayKnock = () => admitsStrangers(members.config());
  const connect = (key: string) => membership.connect(key, mayKnock);
  const collection = createCollection({
    catalog,
    records,
    nodes,
    cleanup,
    clock,
    clusterRefs,
    diskRpc,
    whyOutOfTouch: outOfTouch,
  });
  const compat = createCompat({
    catalog,
    records,
    nodes,
    transport,
    members,
    clock,
    scanner: runtime.compatScan,
    publishNode,
  });
  const resnapshot = createResnapshot(deps, state, () => commands);
  const queries = createQueries({
    catalog,
    records,
    hub,
    jobLog,
    nodes,
    storage,
    store,
    sandboxes,
    sandboxRpc,
    clusterRefs,
    collection,
    compat,
    resnapshot,
    auditTrail,
    provenances,
    packageLists,
    volumeService: runtime.volumeService,
    accessTokens: () => accessTokens.list(),
    random,
    driver: runtime.driver,
    isolateGuests: isolatesGuests(config),
    rootfsOnly: config.driver === "rootfs",
    askJobLog: (nodeId, jobId, options) => jobRpc.jobLog(nodeId, jobId, options),
    cluster: view,
    caughtUp: () => allCaughtUp(clock, [state.coverage, compat, resnapshot]),
    swarms: () => cluster.swarm.views(),
    refusedMessages: () => refusedMessages(cluster),
  });
  const settled = (id: string) =>
    Promise.all([builds.settled(id), snapshotWork.settled(id)]).then(() => undefined);
  const cancelJob = createCancelJob({ catalog, records, clock, settled });
  const deletions = createDeletions({
    catalog,
    records,
    nodes,
    leases,
    clusterRefs,
    replicas,
    queries,
    artifacts,
    cancelJob,
    isUp: (nodeId) => cluster.liveness.isUp(nodeId),
    clock,
    random,
    log: log.child({ module: "deletions" }),
  });
  const retention = createRetention({
    catalog,
    records,
    nodes,
    deletions,
    whyOutOfTouch: outOfTouch,
    clockWarning: () => clockWarning({ cluster }),
    clock,
    log: log.child({ module: "retention" }),
  });
  const snapshots = createSnapshots({
    catalog,
    records,
    nodes,
    sandboxes,
    sandboxRpc,
    clusterRefs,
    deletions,
    clock,
    random,
  });
  const commands = createCommands({
    catalog,
    records,
    jobLog,
    nodes,
    store,
    volumeService: runtime.volumeService,
    sandboxes,
    sandboxRpc,
    replicas,
    refs,
    clusterRefs,
    snapshots,
    builds,
    cleanup,
    collection,
    compat,
    resnapshot,
    retention,
    deletions,
    cancelJob,
    accessTokens,
    cluster: createClusterCommands(deps, state, { connect, restart, view }),
    bundles: createBundles(deps, state, runtime, { files }, queries),
    queries,
    clock,
    random,
    jobDeadlineMs: config.job_deadline_ms,
    checkReference: (reference) => checkReference(reference, policy),
    isDraining,
    onResolveStage: (stage, milliseconds) => metrics.resolveStage(stage, milliseconds),
  });
  return { queries, commands, connect, deletions, resnapshot, retention };
}

/**
 * Accepts connections from non-members while there are tokens, expired ones included. This tells a
 * node that joins with an expired token why it was refused.
 */
const admitsStrangers = (config: ClusterConfig | undefined): boolean =>
  Object.keys(config?.tokens ?? {}).length > 0;

/**
 * True when this node is in sync with the cluster, or alone, and every template that it should hold
 * is ready here.
 */
function isFilled({ coverage, nodes, cluster }: State): boolean {
  if (!isInSync({ cluster }) || !nodes.all().some((node) => node.node_id === nodes.self))
    return false;
  const { ready = 0, wanted = 0 } = coverage.read().get(nodes.self) ?? {};
  return !coverage.isBehind() && ready >= wanted;
}
