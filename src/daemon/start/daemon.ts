/**
 * The composition root: opens the daemon's parts in order, joins adapters to ports, and closes
 * everything in reverse. It makes no decisions of its own.
 */
import { cpus, loadavg } from "node:os";
import { join } from "node:path";
import {
  HISTORY_SPANS,
  reportAccelerator,
  type AcceleratorReport,
  type AppError,
  type Catalog,
  type Services,
} from "../../domain/index.ts";
import { realHistoryFiles } from "../host/effects/history-files.ts";
import { describeMemoryLimit, freeMemory, usableMemory } from "../host/effects/memory.ts";
import { createProcessorMeter } from "../host/effects/processors.ts";
import { replaceFile } from "../../system/durable.ts";
import type { Config } from "../host/config.ts";
import { quorumView } from "../control/cluster/cluster-view.ts";
import { createReadiness } from "../control/cluster/readiness.ts";
import { limitFreeMemory, limitHeapGrowth } from "../host/process-memory.ts";
import { openListeners } from "./http.ts";
import type { Listening } from "../http/server/server.ts";
import { startSharingUpgrade } from "../../migrations/records/sharing.ts";
import type { DaemonDeps } from "./deps.ts";
import { openState, type Closers, type HostState } from "./state.ts";
import { keepUploads } from "../control/builds/upload-copies.ts";
import { openApiTokens } from "./api-tokens.ts";
import { openBackups } from "./backups.ts";
import { createBuilds, createSteps } from "./builds.ts";
import { createCore, type Core } from "./core.ts";
import { openDataId } from "./data-id.ts";
import { createDebugReport } from "./debug.ts";
import { withRoomForDeletions } from "../control/pruning/room-for-deletions.ts";
import { createDisk, guardDisk, startEvictions } from "./disk.ts";
import { createSecretChannel, startFormation } from "./formation.ts";
import { openRuntime } from "./runtime.ts";
import { openSandboxHistory, openWebhooks } from "./webhooks.ts";
import { openImages } from "./images.ts";
import { openUploads } from "./uploads.ts";
import { createHealth } from "./health.ts";

export interface Daemon {
  readonly catalog: Catalog;
  readonly services: Services;
  readonly listening: Listening;
  /** One line for `systemctl status`. */
  status(): string;
  /** The first part of that line: what the node has, or what it waits for. */
  describeWork(): string;
  readonly readAccelerator: () => AcceleratorReport | undefined;
  /** False when the core's heartbeat has stopped, even if timers still fire. */
  readonly alive: () => boolean;
  /** Resolves with the reason when the daemon must restart within this process. */
  readonly restartWanted: Promise<string>;
  /** Resolves with the error when this daemon must stop for good. */
  readonly failed: Promise<AppError>;
  /**
   * Reads the API token from that configuration's file, and ends the previous token.
   * @returns false if the token is that of the last reload
   * @throws AppError config_invalid; the previous token then stays
   */
  reloadApiToken(config: Config): Promise<boolean>;
  /** Refuses new sandboxes, and pauses the running sandboxes until the next daemon starts. */
  pauseForShutdown: Core["pauseForShutdown"];
  /** Parks jobs between two steps, and closes listeners and catalog. Sandboxes keep running. */
  stop(): Promise<void>;
}

/** Period of the search for orphan files. */
const SWEEP_MS = 10 * 60_000;
/** Longest time until the daemon notices a disk that was mounted after its start. */
const MOUNTS_MS = 5_000;
/** Kubernetes replaces the file of a secret without a signal. */
const TOKEN_FILE_MS = 5_000;
/** Period in which usage is written and copied. */
const USAGE_MS = 30_000;
/** Period in which request logs are written. */
const REQUESTS_MS = 10_000;

/** Starts everything in order. When a step fails, closes what the earlier ones opened. */
export async function startDaemon(deps: DaemonDeps): Promise<Daemon> {
  const opened: Closers = [];
  try {
    return await start(deps, opened);
  } catch (error) {
    for (const close of opened.reverse()) await close().catch(() => undefined);
    throw error;
  }
}

async function start(deps: DaemonDeps, opened: Closers): Promise<Daemon> {
  const { config, version, clock, metrics } = deps;
  const base = await openState(deps, () => core, opened);
  const { uploads, uploadService } = await openUploads(base);
  const images = await openImages(base, uploads);
  const state: HostState = { ...base, imageSupply: images.imageSupply };
  const { log, queues, catalog, records, store, nodes, isUp, isInTouch, members } = state;
  const { membership, cluster, formation, inventory, accessTokens, auditTrail } = state;
  const runtime = await openRuntime(state, opened);
  const { sandboxes, replicas, sandboxRpc, volumeService } = runtime;
  const { driver, checkpointFiles, requestLog } = runtime;
  const steps = createSteps(state, runtime, uploads);
  const work = createBuilds(state, images, steps);
  const { artifacts, files, origins } = work;
  let draining = false;
  const { promise: restartWanted, resolve: restart } = Promise.withResolvers<string>();
  state.mounts.onMoved(restart);
  const http: { listening?: Listening } = {};
  const bucket =
    state.openedBucket &&
    (await import("./bucket.ts")).createBucketWork(state, runtime, state.openedBucket);
  const channel = createSecretChannel(deps);
  opened.push(async () => channel?.discovery.close());
  const disk = createDisk(state, runtime, work, steps.stepCache);
  const core: Core = createCore(state, runtime, work, {
    diskCleanup: disk.diskCleanup,
    dataId: await openDataId(deps),
    sharedPort: channel?.discovery.sharedPort,
    bucket,
    isDraining: () => draining,
    restart,
    address: () => http.listening?.url ?? "",
    certificateEnd: () => http.listening?.certificateEnd(),
    cpuCount: Math.max(1, cpus().length),
    memoryBytes: usableMemory(),
    describeMemoryLimit,
    busyCpus: () => loadavg()[0] ?? 0,
    meters: {
      files: realHistoryFiles,
      busyShare: createProcessorMeter(),
      availableMemory: freeMemory,
    },
  });
  const services = withRoomForDeletions(core.services, {
    nodes,
    isUp,
    diskRpc: core.diskRpc,
  });
  if (membership.file !== undefined) {
    cluster.attach(await core.connect(membership.file.preshared_key));
  }
  await core.recover();
  await core.usage.meter.start();
  opened.push(() => core.usage.meter.stop());
  opened.push(() => core.history.stop());
  const sandboxHistory = openSandboxHistory(state, runtime, opened);
  const { service: webhooks, waitingEvents } = await openWebhooks(state, runtime, opened);
  await steps.stepCache.load();
  disk.start(opened);
  const hasQuorum = () => quorumView({ cluster }).available;
  const { transport, liveness, registers, replication, swarm, warnings } = cluster;
  metrics.watch({
    catalog,
    services,
    cluster: { transport, members, liveness, registers, replication, swarm, warnings, hasQuorum },
    clock,
  });
  metrics.watchQueues(() => queues.status());
  await core.work(opened);
  const sharingUpgrade = await startSharingUpgrade({
    clock: state.clock,
    members,
    log: log.child({ module: "sharing" }),
    queues,
    catalog,
    records,
    isUp,
    isInTouch,
    hasProjects: () => services.projects.list().length > 0,
    sandboxes: services.sandboxes,
    sandboxHistory,
  });
  opened.push(async () => void sharingUpgrade.stop());
  opened.push(guardDisk(state, runtime, work, disk.evictions, core.fullMeter));
  bucket?.start(opened);
  const keyCopies = runtime.secretKeys.startCopying();
  opened.push(
    async () => void keyCopies.stop(),
    () => requestLog.save().catch(() => undefined),
  );
  const { packets, volumeServer, guests } = core.lifecycle;
  const health = createHealth({
    loopLagMs: deps.loopLagMs,
    catalog,
    storage: () => state.meter.latest(),
    kvmProblem: runtime.kvmProblem,
    checkCluster:
      channel &&
      createReadiness({ cluster, formation, listUnresumed: core.lifecycle.listUnresumed }),
  });
  const apiTokens = await openApiTokens(config, deps.log);
  if (config.api_token_file !== "")
    opened.push(queues.every("api-token-file", TOKEN_FILE_MS, () => apiTokens.reload()));
  const backups = openBackups(
    state,
    {
      sandboxes,
      replicas,
      sandboxRpc,
      volumeService,
      driver,
      checkpointFiles,
      sharedBases: runtime.sharedBases,
      artifacts,
      files,
      origins,
      services,
      bucket: bucket?.restore,
      usage: core.usage.reports,
    },
    opened,
  );
  await core.leaving.start({
    ledger: core.usage.ledger,
    meter: core.usage.meter,
    uploads,
    swarm: state.swarm,
    durability: core.durability,
    secretKeys: runtime.secretKeys,
    waitingEvents,
    sandboxHistory,
  });
  const debugReport = createDebugReport(deps, { services, health, sandboxes });
  const listening = await openListeners(
    deps,
    {
      sandboxes,
      sandboxRpc,
      volumeService,
      driver,
      nodes,
      inventory,
      transport: state.transport,
      members,
      liveness,
      clock: state.clock,
      durability: core.durability,
      accessTokens,
      apiTokens: apiTokens.list,
      audit: auditTrail.log,
      store,
      health,
      catalog,
      catchUp: state.catchUp,
      services,
      awaitResponse: core.awaitResponse,
      tokenCipher: runtime.secretKeys,
      guests,
      webhooks,
      sandboxHistory,
      backups,
      bucket: bucket?.service,
      uploads: uploadService,
      debugReport,
      queues,
      packets,
      volumeServer,
    },
    opened,
  );
  http.listening = listening;
  // Stops before the listeners, which would wait for the request to leave.
  opened.push(() => core.leaving.stop());
  await core.publishNode();
  await writeDaemonFile(config, version, listening);
  const limitHeap = limitHeapGrowth(catalog);
  opened.push(
    queues.every("heap-limit", 30_000, () => limitHeap(sandboxes.list().length)),
    queues.every("free-memory", 30_000, limitFreeMemory()),
    queues.every("spare-space", 30_000, () => state.spareSpace.keep()),
    startEvictions(state, disk.evictions, core.fullMeter),
    queues.every("orphan-files", SWEEP_MS, () => disk.orphans.sweep()),
    queues.every("build-cache", SWEEP_MS, () => disk.trimBuildCache()),
    queues.every("expired-uploads", SWEEP_MS, () => uploads.sweep()),
    queues.every("unused-chunks", SWEEP_MS, () => state.chunkServices?.chunks.sweep()),
    queues.every("request-logs", REQUESTS_MS, () => requestLog.save()),
    queues.every("old-request-logs", SWEEP_MS, () =>
      requestLog.sweep(() => [...sandboxes.list(), ...sandboxes.ended()]),
    ),
    queues.every("usage", USAGE_MS, () => core.usage.round()),
    queues.every("history", HISTORY_SPANS.hour.stepS * 1_000, () => core.history.round()),
    queues.every("mounts", MOUNTS_MS, () => state.mounts.changed()),
  );
  const uploadCopies = keepUploads({ queues, catalog, records, nodes, uploads });
  opened.push(async () => void uploadCopies.stop());
  if (channel !== undefined) await startFormation(state, channel, core, opened);
  const readAccelerator = () => {
    const fact = state.facts.get("node", state.nodeId);
    return fact && reportAccelerator(fact);
  };
  const describeWork = () => {
    const obstacle = formation.waitingFor();
    if (obstacle !== undefined) return `in no cluster yet; waits for ${obstacle}`;
    const active = queues
      .status()
      .filter(({ name }) => ["builds", "replicas", "sandbox-jobs"].includes(name))
      .reduce((sum, { running }) => sum + running, 0);
    const kinds = [...catalog.list("template")].map(({ value }) => value?.kind);
    const templates = kinds.filter((kind) => kind === "template").length;
    const snapshots = kinds.filter((kind) => kind === "snapshot").length;
    const sandboxes = runtime.sandboxes.list().length;
    return `${templates} templates, ${snapshots} snapshots, ${active} at work, ${sandboxes} sandboxes`;
  };
  return {
    catalog,
    services,
    listening,
    status() {
      const report = readAccelerator();
      const accelerator = report && `accelerator: ${report.summary}`;
      const parts = [describeWork(), accelerator ?? [], report?.advice ?? []].flat();
      // A cause may quote several lines of QEMU's output.
      return parts.join("; ").replaceAll("\n", " ");
    },
    describeWork,
    readAccelerator,
    restartWanted,
    failed: cluster.copied,
    alive: core.alive,
    async reloadApiToken(next) {
      await apiTokens.reload(next);
      return apiTokens.takeChange();
    },
    pauseForShutdown(...args) {
      draining = true;
      health.drain();
      return core.pauseForShutdown(...args);
    },
    async stop() {
      draining = true;
      health.drain();
      for (const close of opened.reverse()) await close();
    },
  };
}

/** Writes `<data>/daemon.json` atomically: the address in use, for clients and scripts. */
async function writeDaemonFile(
  config: Config,
  version: string,
  { url, address, port }: Listening,
): Promise<void> {
  const path = join(config.data_dir, "daemon.json");
  const content = { url, address, port, pid: process.pid, version, node_id: config.node_id };
  await replaceFile(path, `${JSON.stringify(content, null, 2)}\n`, { mode: 0o640, flush: "file" });
}
