/**
 * Joins services, reconcilers and their triggers over any host: without a file, a listener or a
 * driver of its own. The simulation runs exactly this.
 */
import { parseNodeLabel, type HostIsolation } from "../../domain/index.ts";
import type { SharedPort } from "../../gossip/index.ts";
import { createNodeFact } from "../control/cluster/node-fact.ts";
import { logRename } from "../control/records/former-name.ts";
import type { HostLoad } from "../control/lifecycle/local-starts.ts";
import { RETRY, type WorkQueue } from "../../system/work/work-queue.ts";
import { listOwnArchitectures } from "../host/architecture.ts";
import { guestNetworkMode } from "../host/guest-network.ts";
import { opensLoopbackPort } from "../../runtime/network/open-ports.ts";
import type { BucketWork } from "./bucket.ts";
import type { Work } from "./builds.ts";
import type { HistoryHost } from "./history.ts";
import type { Runtime } from "./runtime.ts";
import { createControl, type Control } from "./services.ts";
import type { Closers, State } from "./state.ts";
import type { UpperLayers } from "./upper-layers.ts";
import { recoverArtifacts, startWorkers } from "./workers.ts";
import { createDiskUse } from "../control/cluster/disk-use.ts";
import { createDiskRpc, type DiskRpc } from "../control/disk/disk-rpc.ts";
import { createLocalDisk, type DiskCleanup } from "../control/disk/local-disk.ts";
import type { DiskMeter } from "../control/disk/meter.ts";

/** Period of the core's heartbeat, which writes the node's fact through the catalog. */
const ROUND_MS = 15_000;

/** Functions and values of the host and the process that the core needs. */
export interface HostDeps extends HostLoad, HistoryHost {
  readonly isDraining: () => boolean;
  readonly restart: (reason: string) => void;
  /** URL of the API; blank until it listens. */
  readonly address: () => string;
  readonly certificateEnd: () => number | undefined;
  readonly dataId?: string | undefined;
  readonly sharedPort?: SharedPort | undefined;
  readonly describeMemoryLimit?: () => HostIsolation["memory_limit"];
  readonly bucket?: BucketWork | undefined;
  readonly diskCleanup?: DiskCleanup;
}

export interface Core extends Control, Pick<UpperLayers, "findHoldings"> {
  readonly diskRpc: DiskRpc;
  /** Also measures who uses the disk. */
  readonly fullMeter: Pick<DiskMeter, "measure">;
  /** Publishes this node's fact. */
  readonly publishNode: () => Promise<unknown>;
  /** Enters the cluster and takes over what an earlier run left on this host. */
  recover(): Promise<void>;
  /** Starts the reconcilers, and timers for whatever no event triggers. */
  work(opened: Closers): Promise<void>;
  /** Pauses the running sandboxes until the next daemon starts. The host must be draining. */
  pauseForShutdown(onProgress: () => void, options?: { hostStays: boolean }): Promise<void>;
  /** False when the heartbeat has not finished for several periods. */
  readonly alive: () => boolean;
}

/** @param url of the API; blank until it listens */
function isApiExposed({ config, accessTokens }: State, url: string): boolean {
  if (config.api_token_file !== "" || accessTokens.isRequired() || url === "") return false;
  const { guest_network_allow: allow, guest_network_deny: deny, guest_subnet: subnet } = config;
  const port = Number(url.split(":").at(-1));
  return opensLoopbackPort({ mode: guestNetworkMode(config), allow, deny, subnet }, port);
}

export function createCore(state: State, runtime: Runtime, work: Work, host: HostDeps): Core {
  const { config, version, log, clock, nodeId, catalog, records, facts, store, transport } = state;
  const { members, nodes, meter, space, volumes, mounts, cluster, inventory, coverage } = state;
  const { sandboxes, replicas } = runtime;
  const { stepCache, uploads, buildDisks } = work;
  const { isDraining, restart, sharedPort, bucket, cpuCount, memoryBytes, busyCpus, meters } = host;
  const diskUse = createDiskUse(
    { clock, nodeId, records, meter, volumes, inventory },
    { sandboxes, replicas },
    { stepCache, uploads, buildDisks },
  );
  const { fullMeter, findHoldings } = diskUse;
  const own = createLocalDisk({
    nodeId,
    catalog,
    store,
    space,
    meter: fullMeter,
    diskCleanup: host.diskCleanup,
  });
  const diskRpc = createDiskRpc({ transport, members, own });
  const publishNode = createNodeFact({
    version,
    log,
    clock,
    facts,
    nodes,
    mounts,
    cluster,
    coverage,
    meter: fullMeter,
    driver: runtime.driver,
    driverDetail: runtime.detail,
    diagnoseKvm: runtime.diagnoseKvm,
    driverFailure: runtime.failure,
    isApiExposed: () => isApiExposed(state, host.address()),
    nodeIp: runtime.nodeIp,
    dataId: host.dataId,
    address: host.address,
    certificateEnd: host.certificateEnd,
    bucket: bucket?.fact,
    listBases: runtime.sharedBases?.describe,
    labels: Object.fromEntries(config.node_labels.map(parseNodeLabel)),
    cpuCount,
    memoryBytes,
    describeMemoryLimit: host.describeMemoryLimit,
    architectures: listOwnArchitectures(config.architectures, runtime.driver.name),
    resnapshotIntervalMs: config.resnapshot_interval_ms,
    retention: {
      keep_last: config.retention_keep_last,
      unused_ttl_ms: config.retention_unused_ttl_ms,
      grace_ms: config.retention_grace_ms,
    },
    unpublishedAddresses: () => cluster.unpublishedAddresses(),
    auditHead: () => state.auditTrail.publishedHead(),
  });
  const control = createControl(state, runtime, work, {
    diskRpc,
    isDraining,
    restart,
    sharedPort,
    bucket,
    cpuCount,
    memoryBytes,
    busyCpus,
    meters,
    publishNode,
  });
  let lastRound = clock.monotonic();
  return {
    ...control,
    diskRpc,
    fullMeter,
    findHoldings,
    publishNode,
    async recover() {
      await state.accessTokens.load();
      await runtime.cleanupPlans.load();
      await cluster.start();
      logRename(catalog, nodes, log);
      await recoverArtifacts(work.artifacts, log);
      await control.durability.load();
      await control.moves.recover();
      diskUse.start();
      await inventory.start({
        sandboxes: () => sandboxes.list(),
        volumes: () => volumes.list(),
        limits: state.quotas.limits,
      });
      await publishNode();
    },
    async work(opened) {
      const heartbeat: WorkQueue = state.queues.start({
        name: "node-fact",
        settleMs: 300,
        resyncMs: ROUND_MS,
        waitsForResync: true,
        retry: { ...RETRY.write, maxMs: ROUND_MS },
        watch: () => [
          catalog.subscribe(({ kind, owner }) => {
            if (kind === "replica" && owner === config.node_id) heartbeat.add();
          }),
          ...(runtime.watchTrials ? [runtime.watchTrials(() => heartbeat.add())] : []),
        ],
        list: () => [""],
        // A failed round counts as a heartbeat. One that hangs in the catalog's queue does not.
        run: () => publishNode().finally(() => (lastRound = clock.monotonic())),
      });
      opened.push(async () => void heartbeat.stop());
      const bases = runtime.sharedBases?.start(() => {
        heartbeat.hurry();
        sandboxes.renewStandby();
      });
      opened.push(async () => void bases?.stop());
      await startWorkers(state, runtime, work, control, opened);
    },
    pauseForShutdown: sandboxes.pauseForShutdown,
    alive: () => clock.monotonic() - lastRound < 4 * ROUND_MS,
  };
}
