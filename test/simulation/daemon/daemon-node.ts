/**
 * A simulated member that runs the whole daemon: the real services, workers and wiring, including
 * the cluster's side. Only the host is simulated: disk, network, clock, images, and the runtime
 * driver.
 */
import { basename, dirname, extname } from "node:path";
import { Volumes } from "../../../src/daemon/control/volumes/volume-store.ts";
import { loadConfig, type Config } from "../../../src/daemon/host/config.ts";
import { createBulk } from "../../../src/system/bulk/bulk.ts";
import type { Metrics } from "../../../src/daemon/host/metrics.ts";
import {
  DIRECTORIES,
  type Closers,
  type State,
  createState,
  type BaseState,
} from "../../../src/daemon/start/state.ts";
import { createBuilds, type Work } from "../../../src/daemon/start/builds.ts";
import { createCore, type Core } from "../../../src/daemon/start/core.ts";
import { createRuntime, type Runtime } from "../../../src/daemon/start/runtime.ts";
import { storageFrom, type ClusterConfig } from "../../../src/domain/index.ts";
import { FileContentStore } from "../../../src/storage/index.ts";
import { openSimulatedCatalog, type OnMerge } from "../disk.ts";
import { SimNode, type Incarnation } from "../node.ts";
import type { Network, World } from "../world.ts";
import { withAgents } from "./agent-driver.ts";
import { simForwarder } from "./agent.ts";
import { simChunks } from "./chunks.ts";
import { simDriver } from "./driver.ts";
import { simBuilder, simSource, simSteps, type BuildUnderWay } from "./images.ts";
import { COPIES, Machine, type MachineEvents, type Trouble } from "./machine.ts";
import { simContent, simLayers } from "./layers.ts";
import { simMoves } from "./move-files.ts";
import { SimStore } from "./store.ts";
import { createImages } from "../../../src/daemon/start/images.ts";

export type DaemonDeps = Parameters<typeof createState>[0];
export type Stored = Pick<Parameters<typeof createState>[1], "catalog" | "membership">;

export interface DaemonIncarnation {
  readonly state: State;
  readonly runtime: Runtime;
  readonly work: Work;
  readonly core: ReturnType<typeof createCore>;
  /** A graceful stop calls these in reverse order. */
  readonly closers: Closers;
}

export interface DaemonSettings {
  /** Seconds. */
  readonly sessionTerm: number;
  readonly artifactGraceMs: number;
  readonly jobDeadlineMs: number;
  readonly trouble: Trouble;
  readonly events: MachineEvents;
  readonly builds: Set<BuildUnderWay>;
  /** Further keys of the configuration. */
  readonly flags?: Parameters<typeof loadConfig>[0]["flags"];
}

/** A holder of an on-demand template that is down for this long is replaced. */
export const REPAIR_AFTER_MS = 2_000;
const LIMITS = { warn: 70, reject: 85, deleteOnly: 95 };
const TERABYTE = 2 ** 40;

/** Discards all metrics, which the simulation does not check. */
const noMetrics = new Proxy({}, { get: () => () => undefined }) as Metrics;

export class DaemonNode extends SimNode {
  readonly machine: Machine;
  readonly #settings: DaemonSettings;
  readonly #peers: () => readonly SimNode[];
  daemon: DaemonIncarnation | undefined;
  /** Failed starts on this host, which its supervisor repeats. */
  failedStarts = 0;
  /** The daemon is stopping, and refuses new work. */
  isDraining = false;

  constructor(
    world: World,
    network: Network,
    name: string,
    config: ClusterConfig,
    onMerge: OnMerge,
    peers: () => readonly SimNode[],
    settings: DaemonSettings,
  ) {
    super(world, network, name, config, onMerge, peers);
    this.#settings = settings;
    this.#peers = peers;
    this.machine = new Machine(this.host, this.disk, settings.events, settings.trouble);
  }

  override async start(begin: (node: SimNode, incarnation: Incarnation) => void): Promise<void> {
    const { host, machine } = this;
    host.up = true;
    this.isDraining = false;
    machine.boot();
    const started = host.incarnation;
    const deps = {
      config: this.#config(),
      version: "0.0.0",
      log: host.log(),
      clock: host.clock(),
      random: host.random(),
      metrics: noMetrics,
      loopLagMs: () => 0,
      bulk: createBulk(host.clock()),
    };
    const closers: Closers = [];
    const baseState = this.#state(deps, await this.openStored(deps), () => core, closers);
    const images = createImages(baseState, {
      source: simSource(machine),
      builder: simBuilder(machine, this.#settings.builds),
      scratchDir: async (jobId) => `/work/job-${jobId}`,
      dropScratch: async (jobId) => machine.drop(`/work/job-${jobId}`),
      planInjection: async () => ({ inputs: {}, caFingerprint: "", envdSha256: "" }),
    });
    const state = { ...baseState, imageSupply: images.imageSupply };
    await state.volumes.load();
    const { cluster, catalog } = state;
    const plain = simDriver(machine, { hasVolumes: true });
    const { moves, checkpointFiles } = simMoves(machine);
    const capabilities = {
      ...plain.capabilities,
      volumes: true,
      move: true,
      runsGuests: machine.runsGuests,
    };
    const movable = {
      ...plain,
      capabilities,
      moves,
      ...(machine.runsGuests && { layers: simLayers(machine) }),
    };
    const driver = {
      driver: machine.hasAgents ? withAgents(machine, movable) : movable,
      forwarder: machine.hasAgents ? simForwarder : undefined,
      checkpointFiles,
      detail: () => "simulated",
      nodeIp: this.#ip(),
    };
    const runtime = await createRuntime(state, driver);
    const work = createBuilds(state, images, { steps: simSteps });
    const core: Core = createCore(state, runtime, work, {
      isDraining: () => this.isDraining,
      restart: (reason) => this.restart(reason),
      address: () => "",
      certificateEnd: () => undefined,
      cpuCount: 2,
      memoryBytes: 2 ** 33,
    });
    const { registers, elections, transport } = cluster;
    this.incarnation = { catalog, transport, registers, elections };
    const daemon = { state, runtime, work, core, closers };
    await this.connect(daemon);
    await core.recover();
    await core.work(closers);
    if (host.incarnation !== started) return;
    this.daemon = daemon;
    begin(this, this.incarnation);
  }

  override crash(): void {
    super.crash();
    this.daemon = undefined;
    this.machine.worker = undefined;
  }

  /** The node is a member from the beginning, and neither joins nor leaves. */
  protected openStored: (deps: DaemonDeps) => Promise<Stored> = async () => {
    const { host } = this;
    const refuse = () => Promise.reject(new Error("membership is not simulated"));
    return {
      catalog: openSimulatedCatalog(host, this.disk, this.onMerge),
      membership: {
        clusterFile: { read: async () => undefined, write: refuse, remove: refuse },
        file: undefined,
        catalogId: this.name,
        wasEmptied: false,
        presharedKey: () => "",
        renewIdentity: async () => undefined,
        connect: refuse,
        signer: () => Promise.reject(new Error("bundles are not simulated")),
        isVerified: () => true,
        markVerified: async () => undefined,
      },
    };
  };

  protected async connect({ state }: DaemonIncarnation): Promise<void> {
    state.cluster.attach(this.network.transport(this.host));
  }

  protected restart(reason: string): void {
    this.host.world.note(`${this.name} wants a restart: ${reason}`);
  }

  #state(
    deps: DaemonDeps,
    stored: Stored,
    getUpperLayers: () => Core,
    closers: Closers,
  ): BaseState {
    const { machine } = this;
    const store = new SimStore(machine);
    const layout = Object.fromEntries(
      DIRECTORIES.map((name) => [name, `/${name}`]),
    ) as State["dirs"];
    const dirs = { ...layout, templates: machine.templates };
    const measured = () =>
      storageFrom(
        { total_bytes: TERABYTE, used_bytes: 2 ** 30, volume_count: 0, snapshot_count: 0 },
        Math.floor(deps.clock.now() / 1_000),
        LIMITS,
      );
    const hostDeps: Parameters<typeof createState>[1] = {
      dirs,
      ...stored,
      store,
      chunks: simChunks(machine, () => this.#peers().map((one) => (one as DaemonNode).machine)),
      volumes: this.#volumes(deps, getUpperLayers),
      getUpperLayers,
      // The second store stays empty.
      content: machine.runsGuests ? simContent(machine) : new FileContentStore("/data", deps.log),
      folders: {
        async names(dir) {
          if (`${dir}/`.startsWith(COPIES)) {
            const below = [...machine.moveFiles.keys()].filter((path) =>
              path.startsWith(`${dir}/`),
            );
            return [
              ...new Set(below.map((path) => path.slice(dir.length + 1).replace(/\/.*/, ""))),
            ];
          }
          machine.missedSweep = machine.isUnreadable;
          return [...(machine.isUnreadable ? [] : machine.dirs.keys())]
            .filter((path) => path.startsWith(`${dir}/`))
            .map((path) => path.slice(dir.length + 1));
        },
        remove: async (path) => machine.drop(path),
        link: async (from, to) => machine.link(from, to),
        async read(path) {
          if (machine.isUnreadable) throw new Error("EIO: i/o error");
          return machine.sidecars.get(path);
        },
        async write(path, text) {
          if (machine.isUnreadable) throw new Error("EIO: i/o error");
          machine.sidecars.set(path, text);
        },
      },
      meter: { measure: async () => measured(), latest: measured, thresholds: LIMITS },
    };
    return createState(deps, hostDeps, closers);
  }

  #volumes({ clock, log, random }: DaemonDeps, getCore: () => Core): Volumes {
    const { volumeFiles: files, moveFiles } = this.machine;
    const write = async (path: string, text: string) => {
      await clock.sleep(5);
      await this.machine.passStep(`before write ${extname(path)} of a volume`);
      files.set(path, text);
      await this.machine.passStep(`after write ${extname(path)} of a volume`);
    };
    return new Volumes({
      getCopyHooks: () => getCore().durability.volumeHooks,
      dirs: { volumes: "/volumes", "volume-snapshots": "/volumes/snapshots" },
      clock,
      log,
      folders: {
        names: async (dir) =>
          [...files.keys()].filter((path) => dirname(path) === dir).map((path) => basename(path)),
        read: async (path) => files.get(path),
        remove: async (path) => void files.delete(path),
        write,
      },
      images: {
        make: (path) => write(path, `image ${path} of ${this.name} at ${this.host.world.now}`),
        check: async () => undefined,
        grow: async () => undefined,
        copy: (from, to) => write(to, files.get(from) ?? ""),
        link: (from, to) => write(to, files.get(from) ?? ""),
        remove: async (path) => void files.delete(path),
        async export(image) {
          const path = `/exports/${random.uuid()}`;
          if (files.has(image)) moveFiles.set(path, files.get(image) ?? "");
          return { files: [{ name: "", path }], release: async () => void moveFiles.delete(path) };
        },
        import: (path, [file]) => write(path, moveFiles.get(file?.path ?? "") ?? ""),
        listLayers: () => [],
        measure: async () => ({ sizeBytes: 1, usedBytes: 1, flatBytes: 1 }),
      },
    });
  }

  #ip(): string {
    return `10.0.0.${this.name.charCodeAt(0)}`;
  }

  #config(): Config {
    const { sessionTerm, artifactGraceMs, jobDeadlineMs } = this.#settings;
    return loadConfig({
      flags: {
        node_id: this.name,
        data_dir: "/",
        session_term: sessionTerm,
        job_deadline: `${jobDeadlineMs}ms`,
        on_demand_repair_after: `${REPAIR_AFTER_MS}ms`,
        durable_repair_after: `${2 * REPAIR_AFTER_MS}ms`,
        artifact_grace: `${artifactGraceMs}ms`,
        ...this.#settings.flags,
      },
      environment: {},
      hostname: this.name,
    }).config;
  }
}
