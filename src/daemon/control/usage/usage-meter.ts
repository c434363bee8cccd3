/**
 * Counts what projects consume on this node. Time is measured by the monotonic clock, and booked on
 * the hours of the wall clock. Sandboxes outlive the daemon, so a checkpoint says up to when they
 * were counted, and the next daemon adds the time in between for those that still run.
 */
import {
  KeyedLock,
  errorText,
  type ChangeEvent,
  type EventService,
  type GuestTraffic,
  type RuntimeDriver,
  type SandboxInfo,
  type SandboxTraffic,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Ledger } from "./ledger.ts";

const CHECKPOINT = "usage-checkpoint";
/** A crash loses the sandboxes that have ended within this time before it. */
const WRITE_DELAY_MS = 1_000;
/** A longer gap since the checkpoint is more likely a wrong clock than a daemon that was down. */
const MAX_GAP_MS = 31 * 86_400_000;
const MIB = 1024 ** 2;

/** Bytes on disk by project. */
export type DiskLevels = Readonly<Record<string, number>>;

/** The counters of a VM's network filter, which run on while the daemon is down. */
type NetworkReading = GuestTraffic & { readonly pid: number | undefined };

interface Checkpoint {
  readonly ledger: string;
  readonly at: number;
  readonly disk: DiskLevels;
  readonly network: Readonly<Record<string, NetworkReading>>;
}

export interface UsageMeterDeps extends NodeDeps<"clock" | "random" | "log" | "catalog"> {
  readonly ledger: Ledger;
  readonly hub: Pick<EventService, "subscribe">;
  readonly driver: Pick<RuntimeDriver, "takeTraffic" | "takeChangedTraffic">;
  readonly listSandboxes: () => readonly SandboxInfo[];
  /**
   * `own` is on this node. `shared` belongs to no node, and is empty unless this node counts it for
   * the cluster.
   */
  readonly measureDisk: () => Promise<{ readonly own: DiskLevels; readonly shared: DiskLevels }>;
  /** Without other members, nobody counts the shared part while this daemon is down. */
  readonly isAlone: () => boolean;
}

interface Run {
  info: SandboxInfo;
  countedUntil: number;
}

type Rates = Record<"sandbox_seconds" | "cpu_seconds" | "memory_mib_seconds", number>;

function addLevels(a: DiskLevels, b: DiskLevels): DiskLevels {
  const sum = new Map(Object.entries(a));
  for (const [project, bytes] of Object.entries(b))
    sum.set(project, (sum.get(project) ?? 0) + bytes);
  return Object.fromEntries([...sum].filter(([, bytes]) => bytes > 0));
}

export class UsageMeter {
  readonly #deps: UsageMeterDeps;
  readonly #runs = new Map<string, Run>();
  readonly #network = new Map<string, NetworkReading>();
  readonly #lock = new KeyedLock();
  #disk = { levels: {} as DiskLevels, countedUntil: 0 };
  #ledgerId = "";
  /** The sandboxes that were read alone while all are being read. */
  #overtaken: Set<string> | undefined;
  #timer: { cancel(): void } | undefined;
  #unsubscribe: (() => void) | undefined;

  constructor(deps: UsageMeterDeps) {
    this.#deps = deps;
  }

  /** Blank until the start. */
  get ledgerId(): string {
    return this.#ledgerId;
  }

  /** Call this when the node has found the sandboxes of its last run. */
  async start(): Promise<void> {
    const { catalog, clock, random, hub, listSandboxes } = this.#deps;
    const last = (await catalog.table("setting").get(CHECKPOINT)) as Checkpoint | undefined;
    this.#ledgerId = last?.ledger ?? random.uuid();
    const gapMs = Math.min(MAX_GAP_MS, Math.max(0, clock.now() - (last?.at ?? Infinity)));
    this.#disk = { levels: last?.disk ?? {}, countedUntil: clock.monotonic() - gapMs };
    for (const info of listSandboxes()) {
      if (info.status !== "RUNNING") continue;
      const ranMs = Math.max(0, clock.now() - Date.parse(info.running_since ?? info.created_at));
      this.#runs.set(info.sandbox_id, {
        info,
        countedUntil: clock.monotonic() - Math.min(gapMs, ranMs),
      });
      const reading = last?.network[info.sandbox_id];
      if (reading !== undefined) this.#network.set(info.sandbox_id, reading);
    }
    this.#unsubscribe = hub.subscribe((event) => this.#onEvent(event));
    this.#writeSoon();
  }

  async stop(): Promise<void> {
    await this.update();
    this.#unsubscribe?.();
    this.#unsubscribe = undefined;
    this.#timer?.cancel();
  }

  /** Counts everything up to now, and writes it. Never rejects: a later write catches up. */
  async update(): Promise<void> {
    await this.#lock.run("traffic", () => this.#countAllTraffic());
    await this.#write();
  }

  /** Call this also before a sandbox's process ends, because its counters end with it. */
  countTraffic = async (sandboxId: string): Promise<void> => {
    const info = this.#runs.get(sandboxId)?.info;
    if (info === undefined) return;
    const traffic = await this.#deps.driver.takeTraffic?.(sandboxId).catch(() => undefined);
    this.#overtaken?.add(sandboxId);
    this.#addTraffic(info, info.pid, traffic ?? {});
  };

  async #countAllTraffic(): Promise<void> {
    if (this.#runs.size === 0) return;
    const [runs, overtaken] = [new Map(this.#runs), new Set<string>()];
    this.#overtaken = overtaken;
    const changed = await this.#deps.driver.takeChangedTraffic?.().catch(() => undefined);
    this.#overtaken = undefined;
    for (const { sandboxId, pid, api, network } of changed ?? []) {
      const { info } = runs.get(sandboxId) ?? this.#runs.get(sandboxId) ?? {};
      // Counters that are older than the last ones would seem to have begun anew.
      const isCurrent = this.#runs.has(sandboxId) && !overtaken.has(sandboxId);
      if (info !== undefined) this.#addTraffic(info, pid, isCurrent ? { api, network } : { api });
    }
  }

  #addTraffic(info: SandboxInfo, pid: number | undefined, { api, network }: SandboxTraffic): void {
    const { ledger } = this.#deps;
    const { sandbox_id: sandboxId, project = "" } = info;
    if (api !== undefined)
      ledger.add(project, { api_in_bytes: api.receivedBytes, api_out_bytes: api.sentBytes });
    if (network === undefined) return;
    const last = this.#network.get(sandboxId);
    // A new process or a new filter counts from 0.
    const isContinued =
      last !== undefined &&
      last.pid === pid &&
      last.sentBytes <= network.sentBytes &&
      last.receivedBytes <= network.receivedBytes;
    ledger.add(project, {
      network_in_bytes: network.receivedBytes - (isContinued ? last.receivedBytes : 0),
      network_out_bytes: network.sentBytes - (isContinued ? last.sentBytes : 0),
    });
    if (this.#runs.has(sandboxId)) this.#network.set(sandboxId, { ...network, pid });
  }

  #onEvent({ type, subject, data, node_id: otherNode }: ChangeEvent): void {
    if (type !== "sandbox" || otherNode !== undefined) return;
    const run = this.#runs.get(subject);
    const info = data as SandboxInfo;
    if (info.status !== "RUNNING") {
      if (run !== undefined) this.#countRuns([run]);
      this.#runs.delete(subject);
      this.#network.delete(subject);
    } else if (run !== undefined) {
      // The time before a resize, a sleep or a wake counts with the earlier rates.
      const rates = ["cpu_count", "memory_mib", "asleep_since"] as const;
      if (rates.some((field) => run.info[field] !== info[field])) this.#countRuns([run]);
      run.info = info;
    } else this.#runs.set(subject, { info, countedUntil: this.#deps.clock.monotonic() });
    this.#writeSoon();
  }

  /** Books the runs of a project together that were last counted at the same time, as most are. */
  #countRuns(runs: Iterable<Run>): void {
    const now = this.#deps.clock.monotonic();
    const sums = new Map<number, Map<string, Rates>>();
    for (const run of runs) {
      const { project = "", cpu_count = 1, memory_mib = 0, asleep_since } = run.info;
      const byProject = sums.get(run.countedUntil) ?? new Map<string, Rates>();
      const rates = byProject.get(project) ?? {
        sandbox_seconds: 0,
        cpu_seconds: 0,
        memory_mib_seconds: 0,
      };
      sums.set(run.countedUntil, byProject.set(project, rates));
      run.countedUntil = now;
      rates.sandbox_seconds++;
      // A sleeping sandbox takes disk instead of processors and memory.
      if (asleep_since !== undefined) continue;
      rates.cpu_seconds += cpu_count;
      rates.memory_mib_seconds += memory_mib;
    }
    for (const [since, byProject] of sums)
      for (const [project, rates] of byProject)
        this.#deps.ledger.addOverTime(project, rates, now - since);
  }

  #writeSoon(): void {
    this.#timer ??= this.#deps.clock.after(WRITE_DELAY_MS, () => {
      this.#timer = undefined;
      void this.#write();
    });
  }

  async #write(): Promise<void> {
    try {
      await this.#lock.run("", () => this.#countAndWrite());
    } catch (error) {
      this.#deps.log.warn("usage could not be written yet", { reason: errorText(error) });
    }
  }

  async #countAndWrite(): Promise<void> {
    const { ledger, clock, measureDisk, isAlone } = this.#deps;
    if (this.#unsubscribe === undefined) return;
    const { own, shared } = await measureDisk();
    const now = clock.monotonic();
    this.#countRuns(this.#runs.values());
    for (const [project, bytes] of Object.entries(this.#disk.levels)) {
      ledger.addOverTime(project, { disk_mib_seconds: bytes / MIB }, now - this.#disk.countedUntil);
    }
    const levels = addLevels(own, shared);
    this.#disk = { levels, countedUntil: now };
    // An idle node writes nothing.
    if (!ledger.hasUnwritten && Object.keys(levels).length === 0) return;
    const value: Checkpoint = {
      ledger: this.#ledgerId,
      at: clock.now(),
      disk: isAlone() ? levels : own,
      network: Object.fromEntries(this.#network),
    };
    await ledger.write(this.#ledgerId, { table: "setting", key: CHECKPOINT, value });
  }
}
