/**
 * One node: sandboxes, refs and snapshot operations over an in-memory catalog and a fake driver.
 */
import { mkdir, mkdtemp, writeFile } from "node:fs/promises";
import { OnDemandIndex } from "../../src/daemon/control/artifacts/on-demand-index.ts";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { submitCommit } from "../../src/daemon/control/snapshots/commit-request.ts";
import { SpaceWaits } from "../../src/daemon/control/disk/space-waits.ts";
import { createSpace } from "../../src/daemon/control/disk/space.ts";
import { realFolders } from "../../src/daemon/host/effects/folders.ts";
import { createEventHub } from "../../src/daemon/control/records/events.ts";
import { createJobLog } from "../../src/daemon/control/jobs/job-log.ts";
import { createFacts, createRecords } from "../../src/daemon/control/records/records.ts";
import { openRuntimeRefs } from "../../src/daemon/control/refs/runtime-refs.ts";
import { readManifest } from "../../src/system/bulk/file-manifest.ts";
import { EndedSandboxes } from "../../src/daemon/control/sandboxes/state/ended.ts";
import { MemoryAdmission } from "../../src/daemon/control/sandboxes/admission/memory-admission.ts";
import { CleanupPlans } from "../../src/daemon/control/volumes/cleanup-plans.ts";
import { VolumeCopies } from "../../src/daemon/control/volumes/copy-hooks.ts";
import { WorkQueues } from "../../src/system/work/work-queues.ts";
import { Sandboxes } from "../../src/daemon/control/sandboxes/sandboxes.ts";
import { createSnapshotReads } from "../../src/daemon/control/snapshots/snapshot-reads.ts";
import { createSnapshots } from "../../src/daemon/control/snapshots/snapshots.ts";
import { OwnSnapshots } from "../../src/daemon/control/snapshots/own-snapshots.ts";
import { ReplicasWorker } from "../../src/daemon/control/replicas/replicas.ts";
import { SnapshotsWorker } from "../../src/daemon/control/snapshots/snapshot-work.ts";
import {
  AppError,
  KeyedLock,
  CLUSTER,
  STORAGE_THRESHOLDS,
  storageFrom,
  noChunkStore,
  type CallContext,
  type CommitTemplateRequest,
  type DriverSandbox,
  type DriverSnapshot,
  type Entry,
  type MemoryBrake,
  type NodeFact,
  type SnapshotOperation,
  type RecordKind,
  type RuntimeDriver,
  type ForeignSandboxes,
} from "../../src/domain/index.ts";
import { listRootfsPackages } from "../../src/images/rootfs-packages.ts";
import { runPackTask } from "../../src/formats/packs/pack-tasks.ts";
import { openArtifactStore, openCatalog, type OpenedCatalog } from "../../src/storage/index.ts";
import { noTemplateQuota } from "./records.ts";
import { realClock } from "./real-clock.ts";
import { memoryDatabase, recordedLog, templateValue } from "./storage.ts";
import { createQueues, runOnce } from "./work.ts";
import { basicCapabilities } from "./node-capabilities.ts";

export const CONTEXT: CallContext = { requestId: "request", actor: "test" };
export const NODE = "a";

const asError = (reason: unknown): Error =>
  reason instanceof Error ? reason : new Error(String(reason));

/**
 * A fake driver. It outlives a restart of the node under test, as VM processes outlive the daemon.
 */
export class FakeDriver {
  readonly sandboxes = new Map<string, DriverSandbox>();
  /** Sandboxes whose process has ended but whose disk remains. */
  readonly ended = new Map<string, DriverSandbox>();
  /** Bytes of the host's memory that processes can use. */
  freeMemory = Infinity;
  readonly paused = new Map<string, DriverSandbox>();
  /** Index of a copy that a fork fails to start. */
  failingCopy = -1;
  /** The sandboxes that each call of `reap` had to keep. */
  readonly reaped: ReadonlySet<string>[] = [];
  readonly files = new Set<string>();
  /** Logs of the sandboxes' commands. */
  readonly logs = new Map<string, Uint8Array>();
  /**
   * Hooks that the driver waits for before and after a snapshot or rollback, and in other steps.
   */
  before: () => Promise<void> = () => Promise.resolve();
  after: () => Promise<void> = () => Promise.resolve();
  flattening: () => Promise<void> = () => Promise.resolve();
  exporting: () => Promise<void> = () => Promise.resolve();
  /** If set, guests fail to flush their file systems, for this reason. */
  unsynced: string | undefined;
  calls = 0;
  /** Folders of replicas, by whether they were imported or booted. */
  readonly imports: string[] = [];
  readonly boots: string[] = [];
  /** The driver that the daemon chose at its start. */
  name: RuntimeDriver["name"] = "rootfs";
  #incarnation = 0;

  /** Calls in progress never finish after this, as when the process dies. */
  die(): void {
    this.#incarnation++;
  }

  /** Runs a step and stops waiting when `signal` aborts, as a real driver does. */
  async #within(step: () => Promise<void>, signal: AbortSignal | undefined): Promise<void> {
    const incarnation = this.#incarnation;
    signal?.throwIfAborted();
    await new Promise<void>((resolve, reject) => {
      const end = (settle: () => void) => {
        if (this.#incarnation === incarnation) settle();
      };
      signal?.addEventListener("abort", () => end(() => reject(asError(signal.reason))));
      step().then(
        () => end(resolve),
        (error: unknown) => end(() => reject(asError(error))),
      );
    });
  }

  /** Runs after `list` has collected the sandboxes and before it returns them. */
  afterList: () => Promise<unknown> = () => Promise.resolve();

  asDriver(): RuntimeDriver {
    const versions = { guest_image_version: "g", agent_version: "a", kernel_version: "k" };
    const made = (templateId: string, snapshotId: string, dir: string): DriverSnapshot => ({
      templateId,
      snapshotId,
      driver: this.name,
      dir,
      versions: { ...versions, extra: {} },
      bytes: 4_096,
      timings: { pause_ms: 1 },
    });
    const driver: Partial<RuntimeDriver> = {
      name: this.name,
      capabilities: {
        ...basicCapabilities("rootfs"),
        runsGuests: this.name !== "rootfs",
      },
      versions: () => Promise.resolve({ ...versions, extra: {} }),
      list: async () => {
        const found = [...this.sandboxes.values()];
        await this.afterList();
        return found;
      },
      verifySnapshot: ({ dir }) =>
        Promise.resolve(this.files.has(dir) ? undefined : "its files are not there"),
      ended: () => Promise.resolve([...this.ended.values()]),
      reap: (known) => {
        this.reaped.push(new Set(known));
        return Promise.resolve([]);
      },
      removeSnapshot: ({ dir }) => {
        this.files.delete(dir);
        return Promise.resolve();
      },
      restore: ({ sandboxId, snapshot }) => {
        const { templateId, snapshotId } = snapshot;
        if (snapshot.dir === "broken") return Promise.reject(new Error("the guest does not start"));
        const started = {
          sandboxId,
          templateId,
          ...(snapshotId === undefined ? {} : { snapshotId }),
          ports: {},
          timings: {},
        };
        this.sandboxes.set(sandboxId, started);
        return Promise.resolve(started);
      },
      remove: async (sandboxId, { onLog } = {}) => {
        this.sandboxes.delete(sandboxId);
        this.ended.delete(sandboxId);
        this.paused.delete(sandboxId);
        await onLog?.({ position: 0, bytes: this.logs.get(sandboxId) ?? new Uint8Array() });
      },
      pause: async ({ sandboxId }, options) => {
        await this.#within(this.before, options?.signal);
        const found = this.sandboxes.get(sandboxId)!;
        this.sandboxes.delete(sandboxId);
        this.paused.set(sandboxId, found);
        await this.#within(this.after, options?.signal);
        return found;
      },
      resume: async ({ sandboxId }, options) => {
        await this.#within(this.before, options?.signal);
        const found = this.paused.get(sandboxId)!;
        this.paused.delete(sandboxId);
        this.sandboxes.set(sandboxId, found);
        await this.#within(this.after, options?.signal);
        return found;
      },
      paused: () => Promise.resolve([...this.paused.values()]),
      fork: async ({ copies }) =>
        copies.map(({ sandboxId }, index) => {
          if (index === this.failingCopy) return new AppError("restore_failed", "no room");
          const made = { sandboxId, templateId: "tpl-1", ports: {}, timings: {} };
          this.sandboxes.set(sandboxId, made);
          return made;
        }),
      snapshotSandbox: async ({ sandboxId, snapshotId, dir, sync }, options) => {
        this.calls++;
        await this.#within(this.before, options?.signal);
        this.files.add(dir);
        await this.#within(this.after, options?.signal);
        const taken = made(this.sandboxes.get(sandboxId)?.templateId ?? "", snapshotId, dir);
        if (sync !== true) return taken;
        options?.onStep?.(this.unsynced ?? "the guest flushed");
        return this.unsynced === undefined ? taken : { ...taken, unsynced: this.unsynced };
      },
      probe: () => Promise.resolve({ available: true, detail: "fake" }),
      flattenSnapshot: async ({ snapshot, to }, options) => {
        await this.#within(this.flattening, options?.signal);
        await writeFile(to, Buffer.alloc(150_000, "disk"));
        return { snapshot, rootfs: await readManifest(to) };
      },
      exportSnapshot: async ({ dir }, options) => {
        await this.#within(this.exporting, options?.signal);
        const path = `${dir}.memory`;
        await mkdir(dirname(path), { recursive: true });
        await writeFile(path, Buffer.alloc(70_000, "memory"));
        const file = { name: "memory", path, ...(await readManifest(path)) };
        return { description: { format: 1 }, files: [file] };
      },
      importSnapshot: ({ templateId, snapshotId, dir }) => {
        this.imports.push(dir);
        this.files.add(dir);
        const { snapshotId: _none, ...own } = made(templateId, "", dir);
        return Promise.resolve(snapshotId === undefined ? own : { ...own, snapshotId });
      },
      makeSnapshot: ({ templateId, dir }) => {
        this.boots.push(dir);
        this.files.add(dir);
        const { snapshotId: _none, ...own } = made(templateId, "", dir);
        return Promise.resolve(own);
      },
      rollback: async ({ sandboxId, snapshot }, options) => {
        this.calls++;
        await this.#within(this.before, options?.signal);
        const sandbox = this.sandboxes.get(sandboxId);
        if (sandbox === undefined) throw new Error("the sandbox is not running");
        const snapshotId = snapshot.snapshotId ?? "";
        const started: DriverSandbox = { ...sandbox, snapshotId, timings: { running_ms: 1 } };
        this.sandboxes.set(sandboxId, started);
        await this.#within(this.after, options?.signal);
        return started;
      },
    };
    return driver as RuntimeDriver;
  }
}

export const openMemoryCatalog = (): Promise<OpenedCatalog> =>
  openCatalog({
    dir: "unused",
    log: recordedLog(),
    clock: realClock,
    openDatabase: () => Promise.resolve(memoryDatabase()),
  });

/** Registers of a lone node: each update writes the next version to its catalog. */
export function loneRegisters(catalog: OpenedCatalog) {
  let tail: Promise<unknown> = Promise.resolve();
  const step = async (
    kind: RecordKind,
    id: string,
    change: (current: unknown) => unknown,
  ): Promise<unknown> => {
    const current = catalog.get(CLUSTER, kind, id);
    const next = change(current?.value);
    if (next === undefined) return current;
    const version = (current?.version ?? 0) + 1;
    const value = next === null ? {} : { value: next };
    const entry = { owner: CLUSTER, kind, id, version, ...value } as Entry;
    await catalog.merge([entry]);
    return entry;
  };
  return {
    update: (kind: RecordKind, id: string, change: (current: unknown) => unknown) => {
      const result = tail.then(() => step(kind, id, change));
      tail = result.catch(() => undefined);
      return result;
    },
  };
}

function createDisk(log: ReturnType<typeof recordedLog>) {
  const disk = { totalBytes: 100 * 1024 ** 3, usedBytes: 10 * 1024 ** 3 };
  const space = createSpace({
    nodeId: NODE,
    meter: {
      thresholds: STORAGE_THRESHOLDS,
      latest: () => undefined,
      measure: () =>
        Promise.resolve(
          storageFrom(
            {
              total_bytes: disk.totalBytes,
              used_bytes: disk.usedBytes,
              volume_count: 0,
              snapshot_count: 0,
            },
            realClock.now() / 1_000,
          ),
        ),
    },
    log,
    clock: realClock,
  });
  // All members share this disk.
  const spaceRpc = {
    measureForWrite: (_node: string, bytes: number) => space.measureForWrite(bytes),
  };
  return { space, disk, spaceRpc };
}

/** Starts the daemon's workers over what an earlier run left in `catalog` and `driver`. */
export async function startNode(
  catalog: OpenedCatalog,
  fake: FakeDriver,
  dir: string,
  {
    others = [],
    sandboxClock = realClock,
    ...more
  }: {
    readonly foreignSandboxes?: ForeignSandboxes;
    readonly memoryBrake?: MemoryBrake;
    others?: NodeFact[];
    sandboxClock?: typeof realClock;
  } = {},
) {
  const clock = realClock;
  const log = recordedLog();
  const random = {
    bytes: (length: number) => crypto.getRandomValues(new Uint8Array(length)),
    uuid: () => crypto.randomUUID(),
  };
  const hub = createEventHub(clock, random);
  const { space, disk, spaceRpc } = createDisk(log);
  const records = createRecords(catalog, loneRegisters(catalog) as never);
  const facts = createFacts(catalog, clock, NODE);
  const driver = fake.asDriver();
  const refs = await openRuntimeRefs({ catalog, records, facts, clock, log, nodeIp: "10.0.0.1" });
  const ended = join(dir, "ended");
  await mkdir(ended, { recursive: true });
  const memory = new MemoryAdmission({
    nodeId: NODE,
    clock: sandboxClock,
    reserveBytes: 0,
    getReclaimer: () => sandboxes.reclaimer,
    available: () => Promise.resolve(fake.freeMemory),
  });
  const sandboxes: Sandboxes = new Sandboxes({
    ...more,
    cleanupPlans: new CleanupPlans({ catalog, random, log, inventory: { findVolumes: () => [] } }),
    queues: new WorkQueues({ clock: sandboxClock, log }),
    catalog,
    ended: new EndedSandboxes({ catalog, folders: realFolders, dir: ended, clock, log }),
    volumes: {
      usedBytes: () => Promise.resolve(0),
      has: () => false,
      get: () => undefined,
      copies: new VolumeCopies(),
      assertNotHeld: () => undefined,
      assertIntact: async () => undefined,
      imagePath: (name) => name,
    },
    refs,
    driver,
    hub,
    space,
    memory,
    clock: sandboxClock,
    random,
    log,
    nodeId: NODE,
    dir: join(dir, "sandboxes"),
    poolSize: 0,
    cpuCount: 1,
    isolateGuests: false,
    onStarted: () => undefined,
  });
  const jobLog = createJobLog(catalog, hub, clock, log);
  const node = {
    node_id: NODE,
    healthy: true,
    storage: { mode: "healthy", usage_pct: 10 },
  } as NodeFact;
  const nodes = {
    self: NODE,
    all: () => [node, ...others],
    get: (id: string) => [node, ...others].find(({ node_id }) => node_id === id),
    isMember: (id: string) => [node, ...others].some(({ node_id }) => node_id === id),
    wasRemoved: () => false,
    onChange: () => () => undefined,
  };
  const templatesDir = join(dir, "templates");
  const workDir = join(dir, "work");
  const artifacts = join(dir, "artifacts");
  const store = await openArtifactStore({ dir: artifacts, workDir, log, readManifest });
  const swarm = {
    fetch: async ({ artifact_id: id }: { artifact_id: string }) => {
      if (store.find(id) === undefined) throw new AppError("fetch_failed", `nobody holds ${id}`);
    },
  };
  const replicas = new ReplicasWorker({
    snapshotLayers: { fetch: () => Promise.reject(new Error("this driver has no layers")) },
    queues: createQueues(clock),
    holdStored: async () => false,
    sharedBoots: { find: async () => undefined },
    chunks: noChunkStore,
    onDemand: new OnDemandIndex(catalog),
    catalog,
    records,
    facts,
    store,
    swarm,
    isHeldElsewhere: () => false,
    space,
    spaceWaits: new SpaceWaits({ nodeId: NODE, clock, space }),
    driver,
    folders: realFolders,
    jobLog,
    clock,
    log,
    nodeIp: "10.0.0.1",
    templatesDir,
    concurrency: 1,
    isolateGuests: false,
    inUse: (id: string) => sandboxes.uses(id),
  });
  /** The operations that were reported as ended, as `OPERATION STATUS`. */
  const endedOperations: string[] = [];
  const onOperationEnd = ({ operation, status }: SnapshotOperation) =>
    void endedOperations.push(`${operation} ${status}`);
  const worker = new SnapshotsWorker({
    onOperationEnd,
    // These sandboxes have neither a main command nor volumes.
    starts: {
      rollBack: (id, order) =>
        sandboxes.rollback(id, { ...order, whileSoleUser: (_info, work) => work() }),
      completeRollback: () => Promise.resolve(),
    },
    snapshotLayers: { offer: async () => undefined },
    queues: createQueues(clock),
    templateQuota: noTemplateQuota,
    catalog,
    records,
    facts,
    members: { others: () => others.map(({ node_id }) => node_id) },
    nodes,
    sandboxes,
    replicas,
    refs,
    folders: realFolders,
    jobLog,
    clock,
    random,
    log,
    store,
    swarm,
    bulk: { runPackTask },
    listPackages: listRootfsPackages,
    provenances: { sign: async () => undefined },
    space,
    driver,
    files: new KeyedLock(),
    workDir,
    templatesDir,
    release: async (id) => {
      await store.remove(id);
      await facts.put("holding", id, undefined);
      await records.update("artifact", id, (current) => (current ? null : undefined));
    },
  });
  const own = new OwnSnapshots({
    catalog,
    records,
    facts,
    replicas,
    clock,
    log,
    isInTouch: () => true,
  });
  const commit = (request: CommitTemplateRequest) =>
    submitCommit(
      { records, nodes, sandboxes, spaceRpc, clock, random, jobDeadlineMs: 60_000 },
      request,
      CONTEXT,
    );
  const snapshots = createSnapshots(
    {
      catalog,
      records,
      nodes,
      sandboxes,
      spaceRpc,
      onOperationEnd,
      deletions: {
        remove: async (id) => {
          await records.update("template", id, (current) => {
            if (current === undefined) throw new AppError("template_not_found");
            return null;
          });
          return { template_id: id };
        },
      },
      clock,
      random,
    },
    () => Promise.reject(new Error("there is no other node to deliver from")),
  );
  const reads = createSnapshotReads({ catalog, records, nodes });
  await sandboxes.recover();
  await replicas.start();
  worker.start();
  await runOnce(own);
  const made = {
    endedOperations,
    own,
    records,
    facts,
    refs,
    sandboxes,
    replicas,
    worker,
    snapshots,
    reads,
    store,
    jobLog,
  };
  return { node, others, nodes, disk, space, spaceRpc, memory, ...made, commit, log };
}

/** Starts a node with a READY template and a sandbox on it. */
export async function startWithSandbox(sandboxId = "sb-1") {
  const dir = await mkdtemp(join(tmpdir(), "templatecenter-snapshots-"));
  const catalog = await openMemoryCatalog();
  const fake = new FakeDriver();
  const value = { ...templateValue("tpl-1"), artifact_id: "rfs-1" };
  await catalog.merge([{ owner: CLUSTER, kind: "template", id: "tpl-1", version: 1, value }]);
  const node = await startNode(catalog, fake, dir);
  const snapshot: DriverSnapshot = {
    templateId: "tpl-1",
    driver: "rootfs",
    dir: "template",
    versions: { guest_image_version: "g", agent_version: "a", kernel_version: "k", extra: {} },
    bytes: 0,
    timings: {},
  };
  await node.sandboxes.run({
    request: { template_id: "tpl-1", sandbox_id: sandboxId },
    templateId: "tpl-1",
    effective: { template_id: "tpl-1", labels: { is: "spec" } },
    snapshot,
  });
  return { dir, catalog, fake, node };
}
