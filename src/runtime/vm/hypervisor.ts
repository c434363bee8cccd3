/**
 * What the driver needs from a hypervisor. Block devices, the network and the agent's channel stay
 * behind these interfaces; folders, records, locks and crash recovery are the driver's.
 */
import type { Duplex } from "node:stream";
import {
  DISK_FULL,
  type AppError,
  type Clock,
  type ComponentVersions,
  type DriverCapabilities,
  type DriverProbe,
  type DriverSnapshot,
  type DriverVolume,
  type GuestSize,
  type GuestSpec,
  type GuestTraffic,
  type HostIsolation,
  type Log,
  type RuntimeDriver,
  type Random,
  type SaveSize,
  type SandboxLimits,
} from "../../domain/index.ts";
import type { DiskEntry, DiskLocation } from "../disk/disk-folder.ts";
import { LayeredDisks } from "../disk/layered-disks.ts";
import type { GuestAssets } from "../guest/guest-assets.ts";
import type { MemoryDigests } from "../memory/memory-digests.ts";
import type { ProcessId } from "../../system/processes/process-id.ts";

/** Maps guest ports to the host addresses that reach them. */
export type PortMap = Readonly<Record<string, { host: string; port: number }>>;
export type NetworkPolicy = Pick<GuestSpec, "isolated" | "network" | "limits" | "redirectedPorts">;

/** What a snapshot depends on: a restored machine must match the booted machine. */
export interface MachineConfig {
  readonly memoryMib: number;
  readonly cpus: number;
  /** Name of the CPU model. */
  readonly cpu: string;
  /** The guest's names for the drives of its volumes. A machine may have none. */
  readonly volumeDrives: readonly string[];
  /** The guest reports its free memory to the host. */
  readonly hasBalloon?: true;
  /** The range of addresses with which the guest has booted. Absent for the default. */
  readonly subnet?: string;
  /** The part of the machine that the guest uses. Absent if that is all of it. */
  readonly online?: GuestSize;
  /** The largest size of a guest that has started on a base snapshot with a larger machine. */
  readonly sizeLimit?: GuestSize;
}

export interface SnapshotRecord {
  readonly machine: MachineConfig;
  readonly diskBytes: number;
  readonly rootfsPath: string;
  /** The guest is that of a base snapshot: each restore mounts the disk, and starts the command. */
  readonly awaitsImage?: true;
  /** The disk size of each volume that was saved with the guest. Never empty. */
  readonly volumeBytes?: readonly number[];
  /** The sandbox's log had the guest's output up to this position. It stays on this node. */
  readonly logPosition?: number;
}

/** The hypervisor's files in the folders of snapshots and VMs. Needs no installed hypervisor. */
export interface VmFormat {
  readonly driver: RuntimeDriver["name"];
  /** Files that a restore needs besides the disk, where the memory is one full file. */
  readonly stateFiles: readonly string[];
  /** The hypervisor's own output. */
  readonly logFile: string;

  /** @throws DamagedFile when a file of the snapshot in `dir` does not begin as its kind does */
  assertHeaders(dir: string): Promise<void>;
  /** @throws Error when the files from another host in `dir` do not match their description */
  verifyImport(dir: string, record: SnapshotRecord): Promise<void>;
  /** Finds the name of the CPU model in a snapshot's versions. */
  parseCpu(versions: ComponentVersions): string;
}

export interface FoundVm {
  readonly id: ProcessId;
  /** The process's working directory. */
  readonly dir: string;
}

/** The part of a hypervisor that exists once on a node, in the main thread. */
export interface HypervisorHost extends Pick<Hypervisor, "capabilities" | "format" | "find"> {
  probe(): Promise<DriverProbe>;
  versions(): Promise<ComponentVersions>;
  isolation(): HostIsolation;
  /** Whether the folder is that of a trial guest which may still run. */
  isTrialFolder(dir: string): boolean;
  /** Ends background work, and waits for it. */
  close(reason: Error): Promise<void>;
}

/** The part of a hypervisor that each worker has. */
export interface Hypervisor {
  /** Its name in messages. */
  readonly label: string;
  /** Includes snapshots, rollbacks, pauses, forks and transfers, which the driver always has. */
  readonly capabilities: DriverCapabilities;
  readonly format: VmFormat;
  readonly memoryDigests: MemoryDigests;
  readonly layeredDisks: LayeredDisks;
  isolation(): HostIsolation;
  /** Describes what the VM waits for, if its root file system is read on demand. */
  diskNote?(pid: number): string | undefined;
  /** Whether it is still unknown if the hypervisor loads guests saved with these versions. */
  needsTrialLoad(saved: ComponentVersions): Promise<boolean>;
  /**
   * @param architecture default: the one that the node prefers
   * @throws AppError guest_assets_missing, driver_unavailable
   */
  assets(architecture?: string): Promise<GuestAssets>;
  /**
   * Waits until VMs can be started.
   * @throws AppError driver_unavailable
   */
  launcher(): Promise<VmLauncher>;
  /**
   * Connects to a VM that another daemon has started. The VM may serve one connection at a time.
   * @throws Error when it does not respond before the signal aborts
   */
  attach(vm: FoundVm & Pick<Vm, "subnet">, signal: AbortSignal): Promise<Vm>;
  /**
   * Finds the VMs whose working directory is below one of the folders.
   * @throws Error when the search fails; there may be VMs nevertheless
   */
  find(folders: readonly string[]): Promise<readonly FoundVm[]>;
  /** Most memory that the process of a VM may take from the host. */
  memoryLimitMib(machine: MachineConfig): Promise<number>;
  /** Adapts the cgroup of a running VM to the online part of its machine, if it has a cgroup. */
  setResources(
    pid: number,
    machine: MachineConfig,
    guest: RestoreConfig["resources"],
  ): Promise<void>;
  /** Pids of the living VMs that this instance has launched. */
  ownPids(): readonly number[];
  /** Creates an error that includes the hypervisor's own output from the VM's folder. */
  explain(
    code: "guest_boot_failed" | "restore_failed" | "snapshot_failed",
    dir: string,
    message: string,
    cause: unknown,
  ): Promise<AppError>;
  /** Implements `RuntimeDriver.flattenSnapshot`. */
  flatten(
    input: Parameters<RuntimeDriver["flattenSnapshot"]>[0],
    signal: AbortSignal,
  ): ReturnType<RuntimeDriver["flattenSnapshot"]>;
  /** Implements `RuntimeDriver.flattenChanges`. */
  flattenChanges: (
    input: Parameters<NonNullable<RuntimeDriver["flattenChanges"]>>[0],
    signal: AbortSignal,
  ) => Promise<DriverSnapshot>;
  /** Implements `RuntimeDriver.measureSave`. */
  measureSave(pid: number, dir: string): Promise<SaveSize>;
  /** Replays the journal of a volume's image, if a guest has left it open. */
  repairVolume(path: string, signal: AbortSignal): Promise<void>;
}

/** What most parts of the driver need. */
export interface VmDeps {
  readonly hypervisor: Hypervisor;
  readonly sandboxesDir: string;
  readonly clock: Clock;
  readonly log: Log;
}

export interface BootConfig {
  readonly templateId: string;
  readonly guest: GuestSpec;
  readonly assets: GuestAssets;
  readonly rootfsPath: string;
  /** A disk to begin with. The VM gets links to its files, and does not change their content. */
  readonly disk?: DiskLocation | undefined;
  readonly diskBytes: number;
  readonly guestPorts: readonly number[];
  /** Size to which the guest can grow. By default it cannot. */
  readonly maxSize?: GuestSize | undefined;
  /** The machine gets drives for at least this many volumes. */
  readonly volumeCount?: number | undefined;
  /** Behind the first drives. */
  readonly volumes?: readonly DriverVolume[];
  /** The guest does not mount its disk. */
  readonly isBase?: boolean | undefined;
  /** The guest's memory needs no file. */
  readonly isNeverSaved?: boolean;
  /** The kernel writes all its messages to the console. */
  readonly isVerbose?: boolean;
}

/**
 * Follows the disk of a guest that boots in the folder, and may abort the boot.
 * @returns the function to call when the boot has ended
 */
export type WatchBoot = (dir: string, abort: (reason: AppError) => void) => () => void;

export interface RestoreConfig {
  readonly snapshot: DriverSnapshot;
  readonly record: SnapshotRecord;
  /** The snapshot is the sandbox's own saved state, so all of its disk counts for the sandbox. */
  readonly isOwnState?: boolean;
  /** Takes the place of the snapshot's disk. */
  readonly disk?: DiskLocation | undefined;
  /** The guest's console goes to `VmProcess.console`, which the caller reads. */
  readonly hasConsole?: boolean;
  /** Allows the use of `PreparedVm.rootDrive`. */
  readonly changesRootfs?: boolean;
  readonly network: NetworkPolicy;
  readonly resources: Pick<GuestSpec, "cpuMillis" | "limits" | "skipsDiskSync">;
  /** Forwarded from free ports of the host. */
  readonly guestPorts: readonly number[];
  /** At most as many as the machine has drives for them. */
  readonly volumes: readonly DriverVolume[];
}

/** Starts VMs, each in an existing folder. Their processes outlive the daemon. */
export interface VmLauncher {
  /** Returns the versions of a guest that boots with these files. */
  bootVersions(assets: GuestAssets): ComponentVersions;
  /** Returns the versions with which a saved guest runs here. */
  restoreVersions(saved: ComponentVersions, machine: MachineConfig): ComponentVersions;
  /** @throws AppError guest_boot_failed */
  boot(config: BootConfig, dir: string, signal: AbortSignal): Promise<BootedVm>;
  /** @throws AppError snapshot_incompatible, guest_boot_failed; Error for damaged memory */
  prepare(config: RestoreConfig, dir: string): Promise<PreparedVm>;
}

export interface VmStatus {
  /** `suspended` is the state that `suspend` and `save` cause; `disk_full` is the host's disk. */
  readonly state: "running" | "suspended" | "disk_full" | "other";
  /** The hypervisor's own name of the state. */
  readonly detail: string;
}

export const DISK_FULL_NOTE = `its guest is paused: ${DISK_FULL}`;

/** Keeps the guest's programs from running at the moment of a save. */
export interface SaveHold {
  /** Called right before the guest's processors stop. */
  begin(): Promise<void>;
  /** Called when they have stopped. @throws AppError when the hold may have ended before that */
  check(): void;
  /** Called when they run again, also after a failure. */
  end(): void;
}

export interface SaveOptions {
  /** Existing folder for the snapshot's files. */
  readonly to: string;
  /** The disks that get new overlays at the moment of the save. */
  readonly disks: readonly WrittenDisk[];
  readonly digests: MemoryDigests;
  /** Leaves the guest suspended once its state is captured. */
  readonly staySuspended: boolean;
  /** The memory's space is that of a template. */
  readonly isOfTemplate?: boolean;
  /** The VM keeps the saved pages for its next save, because the caller does not. */
  readonly keepsPacks?: boolean;
  /**
   * Called before the last preparations for the suspension.
   * @returns where the guest's kernel describes its memory; without that, free pages may be saved
   */
  readonly beforeSuspend: () => Promise<{ readonly kernelNote?: number | undefined }>;
  readonly hold: SaveHold;
  readonly signal: AbortSignal;
  readonly onStep: (step: string) => void;
}

export interface SaveTimings {
  /** How long the guest was suspended. */
  readonly pauseMs: number;
  /** Duration of the preparation before that. */
  readonly liveMs: number;
}

/** A disk that a running guest writes to. */
export interface WrittenDisk extends DiskLocation {
  /** A volume's place among those of the sandbox. Absent for the sandbox's own disk. */
  readonly slot?: number;
}

export interface VmDrives {
  /**
   * Adds new overlays to the disks. Call `settle` afterwards, also after a failure.
   * @returns the function that makes the guest write to them, and flushes the earlier overlays
   */
  prepareSwitch(disks: readonly WrittenDisk[]): Promise<() => Promise<unknown>>;
  /**
   * Makes the disk's topmost file the one that the guest writes to. The VM then reads the files
   * that the disk has now, and closes those that were sealed or merged.
   */
  settle(disk: WrittenDisk): Promise<void>;
  /** Tells the guest that the drive has that many bytes now. */
  resize(disk: WrittenDisk, bytes: number): Promise<void>;
}

/** A connection to a VM. Methods reject with `driver_unavailable` when it does not respond. */
export interface Vm {
  /** Its folder. The driver updates this after it has renamed the folder. */
  dir: string;
  /** As in its `MachineConfig`. */
  readonly subnet?: string | undefined;
  /** Aborted when either side closes the connection. */
  readonly closed: AbortSignal;
  status(timeoutMs: number): Promise<VmStatus>;
  /** Stops the guest's processors. */
  suspend(): Promise<void>;
  resume(timeoutMs?: number): Promise<void>;
  /** Whether a write has found the disk full, and `status` has not seen the guest run since. */
  readonly isDiskFull: boolean;
  /** Resumes a guest in the state `disk_full`, and waits until its writes have been retried. */
  retryWrites(timeoutMs: number): Promise<void>;
  /** Reports each stop of the processors, whatever its cause. */
  onSuspend(listener: () => void): void;
  /** Reports that the process is about to exit, and whether the guest has caused that. */
  onShutdown(listener: (isByGuest: boolean) => void): void;
  /** Reports that the guest has got an error from one of its drives. */
  onDiskError(listener: () => void): void;
  /**
   * Saves memory and devices of a restored guest, and switches its overlays, as of one moment. Call
   * `drives.settle` after it, also after a failure, unless the VM is killed.
   */
  save(options: SaveOptions): Promise<SaveTimings>;
  readonly drives: VmDrives;
  /** Opens a new channel to the guest's agent. */
  connectAgent(): Promise<Duplex>;
  /** Whether a program in the guest has opened the agent's channel. */
  isAgentListening(): Promise<boolean>;
  /** Forwards the guest ports that are not forwarded yet, each from its given host port. */
  addPorts(ports: PortMap): Promise<void>;
  removePorts(ports: PortMap): Promise<void>;
  /** Whether the guest has an open TCP connection with anything outside it. */
  hasConnections(): Promise<boolean>;
  /** Time since the last connection to an exposed port; 0 during one, and Infinity before the first. */
  readPortsUnusedMs(): Promise<number>;
  /**
   * Changes what the guest may reach. Connections that the new rules deny end at once.
   * @throws AppError driver_unsupported when the VM cannot get a network filter
   */
  setNetwork(network: NetworkPolicy, ports: PortMap): Promise<void>;
  /** Replaces the rates that the guest's drives share. */
  limitDisks(limits: SandboxLimits): Promise<void>;
  /** Counts what the guest has read from its drives and written to them in this process. */
  countDriveBytes(): Promise<number>;
  /**
   * Whether the VM needs `setNetwork` for its node's rules to hold, or to have a network at all.
   */
  isUnfiltered(): boolean;
  /** Sets the listener for messages about the guest's refused connections. */
  onRefusal(listener: (message: string) => void): void;
  /** Returns undefined while no filter counts the traffic. */
  traffic(): Promise<GuestTraffic | undefined>;
  /** Makes the proxy apply that sandbox's policy. Call this before the guest runs. */
  assignTo(sandboxId: string): void;
  /** Closes the connection. The VM keeps running. */
  close(): void;
}

export interface VmProcess {
  readonly id: ProcessId;
  readonly alive: () => boolean;
  /** Whether a new process would have a newer program, or other name servers. */
  readonly isOutdated: () => boolean;
  readonly exited: Promise<void>;
  /** The host's ends of the channels to the guest's agent and console. */
  readonly agent: Duplex;
  readonly console: Duplex;
}

/** A VM that this process has started. */
export interface OwnVm extends Vm {
  readonly process: VmProcess;
  /** @throws AppError guest_boot_failed when one of the ports is not forwarded */
  forwardedPorts(guestPorts: readonly number[]): Promise<PortMap>;
  /** Ends the process, and closes the connection. */
  kill(): Promise<void>;
  /** Removes what only the killed process needed from its folder. */
  removeRuntimeFiles(): Promise<void>;
}

export interface BootedVm extends OwnVm {
  /** Its `volumeDrives` are blank: only the booted guest can name them. */
  readonly machine: MachineConfig;
  /** The serial numbers by which the guest finds the drives for volumes. */
  readonly driveSerials: readonly string[];
  /**
   * Suspends the guest for good, and completes a snapshot's files in the VM's own folder.
   * @throws AppError snapshot_failed
   */
  saveInPlace(hold: SaveHold, signal: AbortSignal): Promise<void>;
}

/** The guest must have no driver for the drive during these calls. */
export interface RootDrive {
  /** Deletes the VM's disk. */
  eject(): Promise<void>;
  /**
   * Gives the empty drive a new disk over the image. Flushes nothing.
   * @param below files between the two, to which the VM gets links
   * @param syncs the guest's flushes reach the host's disk
   */
  insert(
    image: Pick<SnapshotRecord, "rootfsPath" | "diskBytes">,
    below: readonly DiskEntry[],
    syncs: boolean,
  ): Promise<void>;
}

/** A VM that has not loaded its snapshot's state yet. */
export interface PreparedVm extends OwnVm {
  readonly rootDrive: RootDrive;
  /**
   * Loads the state, and leaves the guest suspended.
   * @throws DamagedFile when the state does not fit this machine
   */
  load(): Promise<void>;
  /** Forwards the guest ports from the preferred host ports, or else from free ports. */
  claimPorts(guestPorts: readonly number[], preferred: PortMap): Promise<PortMap>;
}

/** What starting a VM needs, once the hypervisor has examined the host. */
export interface RestoreDeps {
  readonly hypervisor: Hypervisor;
  readonly launcher: VmLauncher;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}
