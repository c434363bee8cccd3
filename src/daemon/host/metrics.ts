/**
 * The daemon's Prometheus metrics: base units, and no ids as labels except names of members
 * and webhooks. docs/reference/metrics.md lists them.
 */
import { Counter, Gauge, Histogram, Registry, collectDefaultMetrics } from "prom-client";
import {
  ACCELERATOR_STATES,
  DISK_CONSUMERS,
  SANDBOX_STATUSES,
  waitsForMemory,
  STORAGE_MODES,
  findAccelerator,
  isActiveJob,
  type Catalog,
  type Clock,
  type CountedKind,
  type JobRecord,
  type Services,
  type SnapshotOperation,
} from "../../domain/index.ts";
import { countBucket, type BucketMetrics } from "./bucket-metrics.ts";
import { countChunks, type ChunkMetrics } from "./chunk-metrics.ts";
import { watchCluster, type ClusterMeters } from "./cluster-metrics.ts";
import { countWebhooks, type WebhookMetrics } from "./webhook-metrics.ts";
import { countWork, type WorkMetrics } from "./work-metrics.ts";

const PREFIX = "templatecenter_";
const HARDLY_EVER_MS = 3_600_000;
const SECONDS = {
  job: [0.5, 1, 2, 5, 10, 20, 60, 120, 300, 900, 3_600],
  sandbox: [0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 5],
  loop: [0.001, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 5],
  resolve: [0.000_01, 0.000_05, 0.000_1, 0.000_5, 0.001, 0.005, 0.05],
};

export interface Metrics extends WorkMetrics {
  readonly registry: Registry;
  readonly webhooks: WebhookMetrics;
  readonly chunks: ChunkMetrics;
  readonly bucket: BucketMetrics;
  resolveStage(stage: string, milliseconds: number): void;
  resolveEnded(milliseconds: number): void;
  snapshotOperationEnded(operation: SnapshotOperation): void;
  sandboxStarted(milliseconds: number): void;
  sandboxWoken(milliseconds: number): void;
  jobEnded(job: JobRecord): void;
  loopDelay(milliseconds: number): void;
  /** Counts a large write that was refused for lack of disk space. */
  writeRefused(what: string): void;
  /** Counts an artifact of another node that was refused for its provenance. */
  provenanceRefused(): void;
  /** Counts orphan files that were removed. */
  orphanSwept(folder: string, bytes: number): void;
  /** Counts a copy that was evicted because disk space was short. */
  evicted(kind: string, bytes: number): void;
  /** Sets the source of the latest orphan scan's result. */
  watchOrphans(latest: () => readonly { readonly bytes: number }[]): void;
  /** Sets the source of the number of log lines lost since the start of the process. */
  watchLog(lost: () => number): void;
  /** Registers the metrics that are read from the state at each scrape. */
  watch(state: WatchedState): void;
}

export interface WatchedState {
  readonly catalog: Catalog;
  readonly services: Services;
  readonly cluster: ClusterMeters;
  readonly clock: Pick<Clock, "now">;
}

/**
 * Registers the process metrics without prom-client's event loop metrics: their monitor wakes the
 * process a hundred times a second, and `event_loop_delay_seconds` covers them.
 */
function collectOwn(registry: Registry): void {
  collectDefaultMetrics({
    register: registry,
    prefix: PREFIX,
    eventLoopMonitoringPrecision: HARDLY_EVER_MS,
  });
  for (const { name } of registry.getMetricsAsArray()) {
    if (name.includes("eventloop_lag")) registry.removeSingleMetric(name);
  }
}

export function createMetrics(version: string, node: string): Metrics {
  const registry = new Registry();
  const registers = [registry];
  collectOwn(registry);
  new Gauge({
    name: `${PREFIX}build_info`,
    help: "Version of the daemon and of Node.js; always 1",
    labelNames: ["version", "node"],
    registers,
  }).set({ version, node }, 1);
  const resolve = new Histogram({
    name: `${PREFIX}resolve_stage_duration_seconds`,
    help: "Time of each stage of resolving a template",
    labelNames: ["stage"],
    buckets: SECONDS.resolve,
    registers,
  });
  const wholeResolve = new Histogram({
    name: `${PREFIX}resolve_duration_seconds`,
    help: "Time of resolving a template, with all stages, also if it fails",
    buckets: SECONDS.resolve,
    registers,
  });
  const snapshotOperations = new Counter({
    name: `${PREFIX}snapshot_operations_total`,
    help: "Creations, rollbacks, deliveries and requested deletions of snapshots that ended on this node",
    labelNames: ["operation", "result"],
    registers,
  });
  const sandbox = new Histogram({
    name: `${PREFIX}sandbox_start_seconds`,
    help: "Time from the request to a running sandbox",
    buckets: SECONDS.sandbox,
    registers,
  });
  const wake = new Histogram({
    name: `${PREFIX}sandbox_wake_seconds`,
    help: "Time from the use of a sleeping sandbox until it runs",
    buckets: SECONDS.sandbox,
    registers,
  });
  const job = new Histogram({
    name: `${PREFIX}job_duration_seconds`,
    help: "Time from a job's creation to its end",
    labelNames: ["operation", "result"],
    buckets: SECONDS.job,
    registers,
  });
  const phase = new Histogram({
    name: `${PREFIX}job_phase_duration_seconds`,
    help: "Time of each phase of a job",
    labelNames: ["phase"],
    buckets: SECONDS.job,
    registers,
  });
  const loop = new Histogram({
    name: `${PREFIX}event_loop_delay_seconds`,
    help: "How late a timer fired: sampled once a second, and ten times after a late one",
    buckets: SECONDS.loop,
    registers,
  });
  const built = new Counter({
    name: `${PREFIX}build_bytes_total`,
    help: "Bytes of root filesystems built",
    registers,
  });
  const refused = new Counter({
    name: `${PREFIX}storage_refused_total`,
    help: "Builds, fetches, snapshots and other writes refused for lack of space on this node's disk",
    labelNames: ["what"],
    registers,
  });
  const forged = new Counter({
    name: `${PREFIX}provenance_refused_total`,
    help: "Artifacts of other nodes that were refused because their provenance is not genuine",
    registers,
  });
  let lostLines = () => 0;
  new Counter({
    name: `${PREFIX}log_lines_lost_total`,
    help: "Log lines that could not be written: disk full, or reader gone or too slow",
    registers,
    collect() {
      this.reset();
      this.inc(lostLines());
    },
  });
  return {
    registry,
    ...countReclaimable(registry),
    ...countWork(registry, PREFIX),
    webhooks: countWebhooks(registry, PREFIX),
    chunks: countChunks(registry, PREFIX),
    bucket: countBucket(registry, PREFIX),
    watchLog: (lost) => void (lostLines = lost),
    writeRefused: (what) => refused.inc({ what }),
    provenanceRefused: () => forged.inc(),
    resolveStage: (stage, milliseconds) => resolve.observe({ stage }, milliseconds / 1_000),
    resolveEnded: (milliseconds) => wholeResolve.observe(milliseconds / 1_000),
    snapshotOperationEnded: ({ operation, status }) =>
      snapshotOperations.inc({ operation, result: status }),
    sandboxStarted: (milliseconds) => sandbox.observe(milliseconds / 1_000),
    sandboxWoken: (milliseconds) => wake.observe(milliseconds / 1_000),
    loopDelay: (milliseconds) => loop.observe(milliseconds / 1_000),
    jobEnded(ended) {
      const seconds = (from: string, to: string) => (Date.parse(to) - Date.parse(from)) / 1_000;
      const end = ended.ended_at ?? ended.updated_at;
      const labels = { operation: ended.operation, result: ended.status };
      job.observe(labels, Math.max(0, seconds(ended.created_at, end)));
      for (const { phase: name, started_at, ended_at } of ended.phases) {
        if (ended_at !== undefined) phase.observe({ phase: name }, seconds(started_at, ended_at));
      }
      if (ended.artifact_fresh === true) built.inc(ended.artifact_bytes ?? 0);
    },
    watch(state) {
      watchState(registry, state);
      watchCluster(registry, PREFIX, state.cluster, () => state.clock.now());
    },
  };
}

/** Metrics of orphan files and evictions on this node. */
function countReclaimable(registry: Registry) {
  const registers = [registry];
  const counter = (name: string, help: string, label: string) =>
    new Counter({ name: `${PREFIX}${name}`, help, labelNames: [label], registers });
  const swept = counter("orphans_swept_total", "Orphan files removed", "folder");
  const sweptBytes = counter(
    "orphan_bytes_swept_total",
    "Disk space freed by removing orphan files, in bytes",
    "folder",
  );
  const evicted = counter("evictions_total", "Copies evicted because disk space was short", "kind");
  const evictedBytes = counter(
    "evicted_bytes_total",
    "Size of the copies evicted for disk space",
    "kind",
  );
  let latest: () => readonly { readonly bytes: number }[] = () => [];
  const gauge = (name: string, help: string, read: () => number) =>
    new Gauge({
      name: `${PREFIX}${name}`,
      help,
      registers,
      collect() {
        this.set(read());
      },
    });
  gauge("orphans", "Orphan files (in no record) found by the latest scan", () => latest().length);
  gauge("orphan_bytes", "Bytes on disk of the orphan files", () =>
    latest().reduce((sum, { bytes }) => sum + bytes, 0),
  );
  return {
    orphanSwept(folder: string, bytes: number) {
      swept.inc({ folder });
      sweptBytes.inc({ folder }, bytes);
    },
    evicted(kind: string, bytes: number) {
      evicted.inc({ kind });
      evictedBytes.inc({ kind }, bytes);
    },
    watchOrphans: (found: typeof latest) => void (latest = found),
  };
}

function watchState(registry: Registry, { catalog, services }: WatchedState) {
  const gauge = (name: string, help: string, labels: string[], read: (gauge: Gauge) => void) =>
    new Gauge({
      name: `${PREFIX}${name}`,
      help,
      labelNames: labels,
      registers: [registry],
      collect() {
        read(this);
      },
    });
  /** The label other than `status` gets the group. */
  const countGauge = (kind: CountedKind, help: string, labels: string[]) =>
    gauge(`${kind}s`, help, labels, (it) => {
      it.reset();
      for (const { status, group, count } of catalog.countByStatus(kind)) {
        it.labels(...labels.map((label) => (label === "status" ? status : group))).set(count);
      }
    });
  countGauge("template", 'Templates, and with kind="snapshot" snapshots of sandboxes, by status', [
    "status",
    "kind",
  ]);
  countGauge("replica", "Replicas by status", ["status"]);
  countGauge("job", "Jobs by operation and status", ["operation", "status"]);
  gauge("jobs_active", "Jobs that are pending or running", [], (it) => {
    const active = catalog.countByStatus("job").filter(isActiveJob);
    it.set(active.reduce((sum, { count }) => sum + count, 0));
  });
  countGauge("artifact", "Artifacts by status", ["status"]);
  gauge("artifact_bytes", "Size of the READY artifacts, holes included", [], (it) =>
    it.set(catalog.countByStatus("artifact").find(({ status }) => status === "READY")?.bytes ?? 0),
  );
  gauge("sandboxes", "Sandboxes on this host", [], (it) =>
    it.set(services.sandboxes.listLocal().length),
  );
  gauge("sandboxes_by_status", "Sandboxes on this host by status", ["status"], (it) => {
    const all = services.sandboxes.listLocal();
    for (const status of SANDBOX_STATUSES) {
      if (status !== "DELETED")
        it.set({ status }, all.filter((sandbox) => sandbox.status === status).length);
    }
  });
  gauge("sandboxes_asleep", "RUNNING sandboxes on this host that sleep", [], (it) =>
    it.set(
      services.sandboxes.listLocal().filter((sandbox) => sandbox.asleep_since !== undefined).length,
    ),
  );
  gauge(
    "sandboxes_waiting_for_memory",
    "Sleeping sandboxes on this host that were paused for lack of memory",
    [],
    (it) => it.set(services.sandboxes.listLocal().filter(waitsForMemory).length),
  );
  gauge("catalog_entries", "Replicated entries in memory", [], (it) =>
    it.set(catalog.health().entries),
  );
  gauge("catalog_degraded", "1 while the catalog cannot be written", [], (it) =>
    it.set(catalog.health().writable ? 0 : 1),
  );
  gauge(
    "accelerator",
    "1 for how this node runs guests: `kvm`, `emulation`, `waiting` for KVM, or still `trying`",
    ["state"],
    (it) => {
      const current = findAccelerator(services.nodes.get("self"));
      for (const state of ACCELERATOR_STATES) it.set({ state }, state === current ? 1 : 0);
    },
  );
  const storage = () => services.nodes.get("self").storage;
  gauge("state_free_bytes", "Free space of the data directory's filesystem", [], (it) =>
    it.set(storage().free_bytes),
  );
  gauge(
    "storage_held_bytes",
    "Disk space of this host's `paused_sandboxes`, `stopped_sandboxes` and `volumes`",
    ["kind"],
    (it) =>
      DISK_CONSUMERS.forEach((kind) => it.set({ kind }, storage().held_by?.[kind].bytes ?? 0)),
  );
  gauge("volumes", "Volumes on this host", [], (it) =>
    it.set(storage().held_by?.volumes.count ?? 0),
  );
  gauge("storage_used_ratio", "Used share of the data directory's filesystem, 0 to 1", [], (it) =>
    it.set(storage().usage_pct / 100),
  );
  gauge(
    "storage_inodes_used_ratio",
    "Used share of the data directory's inodes, 0 to 1",
    [],
    (it) => it.set((storage().inode_usage_pct ?? 0) / 100),
  );
  gauge(
    "storage_write_failing",
    "1 while writes to the data directory fail, even with space free",
    [],
    (it) => it.set(storage().write_error === undefined ? 0 : 1),
  );
  gauge(
    "storage_mode",
    "1 for the current mode of this node's storage, 0 for the others",
    ["mode"],
    (it) => STORAGE_MODES.forEach((mode) => it.set({ mode }, mode === storage().mode ? 1 : 0)),
  );
}

/** Generates docs/reference/metrics.md, which lists the registry's metrics by name. */
export function metricsPage(registry: Registry): string {
  const all = registry.getMetricsAsArray() as unknown as readonly {
    name: string;
    help: string;
    type: string;
    labelNames: readonly string[];
  }[];
  const isOwn = (name: string) => !/^templatecenter_(process|nodejs)_/.test(name);
  const table = (own: boolean) => [
    "| name | type | labels | meaning |",
    "| --- | --- | --- | --- |",
    ...all
      .filter(({ name }) => isOwn(name) === own)
      .sort((a, b) => (a.name < b.name ? -1 : 1))
      .map(({ name, type, labelNames, help }) => {
        const labels = labelNames.map((label) => `\`${label}\``).join(", ");
        return `| \`${name}\` | ${type} | ${labels} | ${help.replace(/\.$/, "")} |`;
      }),
  ];
  return [
    "# Metrics",
    "",
    "`GET /metrics` returns these in Prometheus' text format, in seconds and bytes.",
    "No label has an id, except `peer`, which is the name of a member.",
    "Generated by `npm run docs`.",
    "",
    ...table(true),
    "",
    "## The process",
    "",
    ...table(false),
    "",
  ].join("\n");
}
