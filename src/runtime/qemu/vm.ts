/** The operations on one VM, over its QMP connection. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import {
  DamagedFile,
  type Clock,
  type GuestTraffic,
  type SandboxLimits,
} from "../../domain/index.ts";
import type { ProcessId } from "../../system/processes/process-id.ts";
import type { DiskContent } from "../disk/layered-disks.ts";
import { DISK_SOCKET } from "../nbd/messages.ts";
import type {
  BootedVm,
  FoundVm,
  MachineConfig,
  NetworkPolicy,
  PortMap,
  PreparedVm,
  RootDrive,
  SaveHold,
  SaveOptions,
  SaveTimings,
  Vm,
  VmDrives,
  VmProcess,
  VmStatus,
} from "../vm/hypervisor.ts";
import { connectAgent, isAgentListening, unblockOutput } from "./agent-channel.ts";
import { VM_FILES } from "./command.ts";
import type { VmFilter } from "./network/filter.ts";
import { freeze } from "./memory/freeze.ts";
import { LiveDrives } from "./drives/live-drives.ts";
import { killMachine, readState, saveState, type Machine } from "./machine.ts";
import { BOOT_FILES } from "./machines/machine-type.ts";
import { CONTROL_SOCKET, REQUESTS_SOCKET } from "./network/network.ts";
import type { Qmp } from "./qmp.ts";
import { type RootDriveDeps, createRootDrive } from "./drives/root-drive.ts";
import { driveName } from "./drives/volume-drives.ts";
import { replaceDiskLimits } from "./drives/disk-limits.ts";
import {
  addForwards,
  claimForwards,
  forwardedPorts,
  listsConnections,
  listsForwardedConnections,
  removeForwards,
} from "./network/forwards.ts";

/** If the disk is still full, a resumed guest stops again within this time. */
const RELAPSE_MS = 250;

const STATES: Readonly<Record<string, VmStatus["state"]>> = {
  paused: "suspended",
  "save-vm": "suspended",
  "io-error": "disk_full",
};

export class QemuVm implements Vm {
  dir: string;
  isDiskFull = false;
  readonly closed: AbortSignal;
  protected readonly qmp: Qmp;
  protected readonly clock: Clock;
  readonly id: ProcessId;
  readonly subnet: string | undefined;
  readonly drives: VmDrives;
  protected readonly filter: VmFilter;
  readonly #content: DiskContent;
  #isSaving = false;

  constructor(
    { id, dir }: FoundVm,
    qmp: Qmp,
    filter: VmFilter,
    { clock, layeredDisks }: RootDriveDeps,
  ) {
    this.filter = filter;
    this.subnet = filter.subnet;
    this.dir = dir;
    this.closed = qmp.closed;
    this.qmp = qmp;
    this.clock = clock;
    this.id = id;
    this.#content = layeredDisks.deps.content;
    this.drives = new LiveDrives({ qmp, vm: this, disks: layeredDisks, clock });
    qmp.onEvent(({ event, data }) => {
      if (event === "BLOCK_IO_ERROR" && data["action"] === "stop") this.isDiskFull = true;
    });
  }

  async status(timeoutMs: number): Promise<VmStatus> {
    const response = await this.qmp.execute("query-status", {}, { timeoutMs });
    const { running, status } = response as { running: boolean; status: string };
    const state = running ? "running" : (STATES[status] ?? "other");
    this.isDiskFull = state === "disk_full";
    return { state, detail: status };
  }

  async suspend(): Promise<void> {
    await this.qmp.execute("stop");
  }

  async resume(timeoutMs?: number): Promise<void> {
    await this.qmp.execute("cont", {}, timeoutMs === undefined ? {} : { timeoutMs });
  }

  async retryWrites(timeoutMs: number): Promise<void> {
    const relapse = this.qmp.waitFor(({ event }) => event === "STOP", { timeoutMs: RELAPSE_MS });
    const settled = relapse.catch(() => undefined);
    // QEMU first repeats the failed writes.
    await this.resume(timeoutMs);
    await settled;
  }

  onSuspend(listener: () => void): void {
    this.qmp.onEvent(({ event }) => {
      if (event === "STOP") listener();
    });
  }

  onDiskError(listener: () => void): void {
    this.qmp.onEvent(({ event, data }) => {
      if (event === "BLOCK_IO_ERROR" && data["action"] === "report") listener();
    });
  }

  onShutdown(listener: (isByGuest: boolean) => void): void {
    this.qmp.onEvent(({ event, data }) => {
      if (event === "SHUTDOWN") listener(String(data["reason"]).startsWith("guest"));
    });
  }

  async save(options: SaveOptions): Promise<SaveTimings> {
    // After a restart of the daemon, a save can come before the first connection to the agent.
    await unblockOutput(this.qmp, this.dir);

    options.onStep("saving the pages that the guest has changed");
    return freeze({
      ...options,
      qmp: this.qmp,
      pid: this.id.pid,
      vmDir: this.dir,
      content: this.#content,
      beforePause: async () => {
        const { kernelNote } = await options.beforeSuspend();
        this.#isSaving = true;
        return { kernelNote, switchDisks: await this.drives.prepareSwitch(options.disks) };
      },
      clock: this.clock,
    }).finally(() => (this.#isSaving = false));
  }

  connectAgent = (): Promise<Duplex> => connectAgent(this.qmp, this.dir, () => this.#isSaving);
  isAgentListening = (): Promise<boolean> => isAgentListening(this.qmp);
  addPorts = (ports: PortMap): Promise<void> => addForwards(this.qmp, this.filter, ports);
  removePorts = (ports: PortMap): Promise<void> => removeForwards(this.qmp, ports);

  hasConnections = async (): Promise<boolean> =>
    listsConnections(await this.qmp.monitor("info usernet"));

  async readPortsUnusedMs(): Promise<number> {
    if (listsForwardedConnections(await this.qmp.monitor("info usernet"))) return 0;
    await this.filter.traffic();
    return this.clock.monotonic() - this.filter.portsUsedAt;
  }

  setNetwork(network: NetworkPolicy, ports: PortMap): Promise<void> {
    return this.filter.change(this.dir, network, Object.keys(ports));
  }

  async countDriveBytes(): Promise<number> {
    const drives = (await this.qmp.execute("query-blockstats")) as {
      stats: { rd_bytes: number; wr_bytes: number };
    }[];
    return drives.reduce((sum, { stats }) => sum + stats.rd_bytes + stats.wr_bytes, 0);
  }

  limitDisks = (limits: SandboxLimits): Promise<void> => replaceDiskLimits(this.qmp, limits);
  isUnfiltered = (): boolean => this.filter.isMissing;
  onRefusal = (listener: (message: string) => void): void => this.filter.onRefusal(listener);
  traffic = (): Promise<GuestTraffic | undefined> => this.filter.traffic();
  assignTo = (sandboxId: string): void => this.filter.assignTo(sandboxId);

  close(): void {
    this.qmp.close();
  }
}

export class OwnQemuVm extends QemuVm implements BootedVm, PreparedVm {
  readonly process: VmProcess;
  readonly machine: MachineConfig;
  readonly driveSerials: readonly string[];
  readonly rootDrive: RootDrive;
  /** Checks what QEMU has mapped. A memory layer makes that slow, so QEMU loads meanwhile. */
  assertMappings: (() => Promise<void>) | undefined;
  /** Learns whether QEMU has accepted the state. */
  onLoad: ((isLoaded: boolean) => Promise<void>) | undefined;

  constructor(
    { dir, process, qmp }: Machine,
    machine: MachineConfig,
    filter: VmFilter,
    deps: RootDriveDeps,
  ) {
    super({ id: process.id, dir }, qmp, filter, deps);
    this.process = process;
    this.machine = machine;
    this.rootDrive = createRootDrive(qmp, this, deps);
    this.driveSerials = machine.volumeDrives.map((_, slot) => driveName(slot));
  }

  async load(): Promise<void> {
    const [loaded, checked] = await Promise.allSettled([
      readState(this.qmp),
      nextTurn().then(this.assertMappings),
    ]);
    // QEMU exits when it refuses a state, and then has no mappings.
    if (loaded.status === "rejected") {
      if (loaded.reason instanceof DamagedFile) await this.onLoad?.(false);
      throw loaded.reason;
    }
    if (checked.status === "rejected") throw checked.reason;
    await this.onLoad?.(true);
  }

  saveInPlace = (hold: SaveHold, signal: AbortSignal): Promise<void> =>
    saveState(this.qmp, this.dir, hold, this.clock, signal);

  forwardedPorts(guestPorts: readonly number[]): Promise<PortMap> {
    return forwardedPorts(this.qmp, guestPorts);
  }

  claimPorts(guestPorts: readonly number[], preferred: PortMap): Promise<PortMap> {
    return claimForwards(this.qmp, this.filter, guestPorts, preferred);
  }

  async removeRuntimeFiles(): Promise<void> {
    for (const name of [
      VM_FILES.qmp,
      VM_FILES.agent,
      VM_FILES.incoming,
      VM_FILES.plan,
      VM_FILES.scratch,
      ...Object.values(BOOT_FILES),
      CONTROL_SOCKET,
      REQUESTS_SOCKET,
      DISK_SOCKET,
    ]) {
      await rm(join(this.dir, name), { recursive: true, force: true });
    }
  }

  kill(): Promise<void> {
    return killMachine({ process: this.process, qmp: this.qmp }, this.clock);
  }

  override close(): void {
    super.close();
    this.process.agent.destroy();
    this.process.console.destroy();
  }
}
