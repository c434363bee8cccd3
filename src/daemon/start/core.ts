/**
 * Joins services, reconcilers and their triggers over any host: without a file, a listener or a
 * driver of its own. The simulation runs exactly this.
 */
import { parseNodeLabel, untilTick } from "../../domain/index.ts";
import { createNodeFact } from "../control/cluster/node-fact.ts";
import { createHolderMeter } from "../control/disk/holders.ts";
import { volumeHolding } from "../control/quotas/holdings.ts";
import { trimJobs } from "../control/jobs/job-list.ts";
import { isInSync } from "../control/records/agreement.ts";
import { logRename } from "../control/records/former-name.ts";
import type { HostLoad } from "../control/scheduler/local-starts.ts";
import { createLostImages } from "../control/templates/lost-images.ts";
import type { BucketWork } from "./bucket.ts";
import type { Work } from "./builds.ts";
import { isolatesGuests } from "./guest-network.ts";
import type { DaemonDeps } from "./deps.ts";
import type { HistoryHost } from "./history.ts";
import type { Runtime } from "./runtime.ts";
import { createControl, type Control } from "./services.ts";
import type { Closers, State } from "./state.ts";
import { recoverArtifacts, startWorkers } from "./workers.ts";

/** A deletion is resumed within this time when the node that ran it has died. */
const DELETIONS_MS = 5_000;
/** A project's new limits of time apply to its sandboxes within this time. */
const LIMITS_MS = 5_000;
const LOST_IMAGES_MS = 5_000;
const RETENTION_MS = 60_000;
/** Period of the core's heartbeat, which writes the node's fact through the catalog. */
const ROUND_MS = 15_000;

/** Functions and values of the host and the process that the core needs. */
export interface HostDeps extends HostLoad, HistoryHost {
  readonly isDraining: () => boolean;
  readonly restart: (reason: string) => void;
  /** URL of the API; blank until it listens. */
  readonly address: () => string;
  readonly certificateEnd: () => number | undefined;
  readonly bucket?: BucketWork | undefined;
}

export interface Core extends Control {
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
    driver: runtime.driver,
    driverDetail: runtime.detail,
    ...(runtime.failure === undefined ? {} : { driverFailure: runtime.failure }),
    isApiExposed: () =>
      config.api_token_file === "" && !state.accessTokens.isRequired() && !isolatesGuests(config),
    clock,
    log,
    meter,
    version,
    nodeIp: runtime.nodeIp,
    address: host.address,
    certificateEnd: host.certificateEnd,
    bucket: host.bucket?.fact,
    labels: Object.fromEntries(config.node_labels.map(parseNodeLabel)),
    cpuCount: host.cpuCount,
    memoryBytes: host.memoryBytes,
    resnapshotIntervalMs: config.resnapshot_interval_ms,
    retention: {
      keep_last: config.retention_keep_last,
      unused_ttl_ms: config.retention_unused_ttl_ms,
      grace_ms: config.retention_grace_ms,
    },
    isFilled: () => isFilled(state),
    unpublishedAddresses: () => cluster.unpublishedAddresses(),
    auditHead: () => state.auditTrail.publishedHead(),
  });
  const control = createControl(deps, state, runtime, work, { ...host, publishNode });
  let lastRound = clock.monotonic();
  return {
    ...control,
    publishNode,
    async recover() {
      await state.accessTokens.load();
      await cluster.start();
      logRename(state.catalog, state.nodes, log);
      await recoverArtifacts(work.artifacts, log);
      await control.durability.load();
      await control.moves.recover(() => runtime.sandboxes.recover());
      startCounting(deps, state, runtime);
      await state.inventory.start({
        sandboxes: () => runtime.sandboxes.list(),
        volumes: () => state.volumes.list(),
      });
      await publishNode();
    },
    async work(opened) {
      const reconcile = await startWorkers(deps, state, runtime, work, publishNode, opened);
      opened.push(() => runtime.sandboxes.close());
      opened.push(() => control.moves.close());
      control.durability.start();
      control.resnapshot.start();
      opened.push(() => control.resnapshot.stop());
      const round = async () => {
        // A failed round counts as a heartbeat. One that hangs in the catalog's queue does not.
        await publishNode().finally(() => (lastRound = clock.monotonic()));
      };
      const timers = [
        every(deps, ROUND_MS, round),
        every(deps, 5_000, () => runtime.sandboxes.round()),
        every(deps, LIMITS_MS, () => runtime.sandboxes.applyLimits()),
        every(deps, DELETIONS_MS, () => control.deletions.resume()),
        every(deps, RETENTION_MS, () => control.retention.pass()),
        every(deps, LOST_IMAGES_MS, createRebuilds(deps, state, control)),
        every(deps, 5_000, () => control.durability.worker.pass()),
        every(deps, 30_000, reconcile),
        every(deps, 30_000, () => state.inventory.reconcile()),
        every(deps, 30_000, () => control.moves.sweep()),
        every(deps, 60_000, () => trimJobs(records)),
        every(deps, 60_000, () => state.auditTrail.log.trim(config.audit_rows)),
        every(deps, 60_000, () => jobLog.dropForgotten()),
      ];
      opened.push(async () => timers.forEach((stop) => stop()));
    },
    alive: () => clock.monotonic() - lastRound < 4 * ROUND_MS,
  };
}

const createRebuilds = ({ clock, random, log }: DaemonDeps, state: State, { services }: Control) =>
  createLostImages({
    records: state.records,
    nodes: state.nodes,
    clock,
    log: log.child({ module: "lost-images" }),
    redo: (id) => services.templates.redo(id, {}, { requestId: random.uuid(), actor: "repair" }),
  });

/** Tells the disk meter and the quotas about this node's sandboxes and volumes. */
function startCounting({ clock }: DaemonDeps, state: State, { sandboxes }: Runtime): void {
  const { volumes, holders, quotas } = state;
  holders.measure = createHolderMeter({ sandboxes, volumes, clock });
  quotas.start((project) => [
    ...sandboxes.holdings(project),
    ...volumes.list().flatMap((one) => (one.project === project ? [volumeHolding(one)] : [])),
  ]);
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

/**
 * True when this node is in sync with the cluster, or standalone, and every template that it should
 * hold is ready here.
 */
function isFilled({ coverage, nodes, cluster }: State): boolean {
  if (!isInSync({ cluster }) || !nodes.all().some((node) => node.node_id === nodes.self))
    return false;
  const { ready = 0, wanted = 0 } = coverage.read().get(nodes.self) ?? {};
  return !coverage.isBehind() && ready >= wanted;
}
