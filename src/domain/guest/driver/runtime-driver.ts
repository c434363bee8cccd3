/**
 * The port of runtime drivers, which boot a guest once, snapshot it and start sandboxes from the
 * snapshot. The daemon's needs define it; the drivers in runtime implement it.
 */
import type { Changes } from "../../base/changes.ts";
import type { ChunkManifest } from "../../base/chunk-manifest.ts";
import type { HostIsolation } from "../../node/isolation.ts";
import type { DriverCapabilities } from "./capabilities.ts";
import type { ComponentVersions } from "../compat/compat.ts";
import type {
  ChangeTarget,
  DriverDisks,
  DriverLayers,
  SaveSize,
  WithSpace,
} from "./driver-disks.ts";
import type { DriverBases } from "./driver-bases.ts";
import type { DriverMoves } from "./driver-moves.ts";
import type { GuestAccess, GuestFiles, GuestTrust } from "../agent/guest-access.ts";
import type { SandboxEnd } from "../commands/end-reason.ts";
import type { GuestOptions } from "../agent/guest-options.ts";
import type { SandboxLimits } from "../resources/sandbox-limits.ts";
import type { LogPart, LogRequest, LogTail } from "../commands/sandbox-log.ts";
import type { DriverUse, GuestTraffic } from "../resources/sandbox-stats.ts";
import type { DriverCaches } from "../resources/file-caches.ts";
import type { DriverSleep } from "../resources/sleep.ts";

export interface DriverProbe {
  readonly available: boolean;
  /**
   * Why it is not available, or what it uses: "qemu 7.2 with tcg: /dev/kvm did not boot a guest".
   */
  readonly detail: string;
  readonly accelerator?: "kvm" | "tcg";
}

/** The program that a guest runs, derived from the template's create request. */
export interface GuestSpec {
  /** Absent for amd64. */
  readonly architecture?: string;
  readonly command: readonly string[];
  readonly args: readonly string[];
  readonly env: readonly string[];
  readonly workingDir: string;
  /** Name or number of the command's user, optionally with `:group`. Absent for root. */
  readonly user?: string;
  /** Applied at each boot. Needs the capability `guestAccess`. */
  readonly options?: GuestOptions;
  /** A container's working folder, which exists before its command starts. */
  readonly containerFolder?: string | undefined;
  readonly cpuMillis: number;
  readonly memoryMib: number;
  readonly limits?: SandboxLimits;
  /** Those of its project. `limits` is within them, but only these bind the disk during a boot. */
  readonly ceilings?: SandboxLimits;
  /** Its syncs do not reach the host's disk. Those of its volumes always do. */
  readonly skipsDiskSync?: boolean;
  /** A driver refuses such a guest with driver_unsupported while it reports `project_refusals`. */
  readonly isOfProject?: true;
  readonly exposedPorts: readonly number[];
  readonly probe?: GuestProbe;
  /** Runs while a template boots, and goes on in its sandboxes. The main process then idles. */
  readonly start?: GuestStart;
  /** Cut off from the network and from services on the host's loopback. */
  readonly isolated?: boolean;
  /**
   * The guest's own rules. Absent if there are none, and if this node isolates all guests: then
   * `isolated` is true and stays so.
   */
  readonly network?: GuestNetwork;
  /** TCP ports whose connections go to the daemon's proxy; 0 for all. */
  readonly redirectedPorts?: readonly number[];
  readonly trust?: GuestTrust;
}

/** Whole processors, and memory. */
export interface GuestSize {
  readonly cpus: number;
  readonly memoryMib: number;
}

/** Gives a new sandbox the size of its `GuestSpec` instead of its snapshot's. */
export interface Sizing {
  /** What `resize` must be able to reach. Not less than the size at the start. */
  readonly max: GuestSize;
  /**
   * The snapshot holds nothing but a booted image. If its machine cannot have the size, the image's
   * command may be started anew in another machine.
   */
  readonly mayStartAnew: boolean;
}

/** Programs beside an idle main process. Each is a command for the image's `/bin/sh`. */
export interface GuestStart {
  readonly command?: string | undefined;
  /** Repeated until it ends with 0. Only then is the guest ready. */
  readonly ready?: string | undefined;
}

/** Destinations: addresses, networks, and in `allowOut` also domains. `allowOut` wins. */
export interface GuestNetwork {
  readonly allowOut: readonly string[];
  /** `0.0.0.0/0` names all destinations, also those with IPv6. */
  readonly denyOut: readonly string[];
  /** Rules of the guest's template, each set of which must allow a destination as well. */
  readonly inherited?: readonly GuestNetwork[];
  /** Rules of the guest's project, which must allow a destination as well. */
  readonly project?: GuestNetwork;
}

export interface GuestProbe {
  readonly port: number;
  /** Absent when any response on the port is enough. */
  readonly path?: string;
  readonly timeoutMs: number;
  readonly periodMs: number;
  readonly successThreshold: number;
  readonly failureThreshold: number;
}

/**
 * A VM snapshot of a template or a sandbox. The paths are valid only on this node.
 * `exportSnapshot` lists the files for a transfer.
 */
export interface DriverSnapshot {
  readonly templateId: string;
  /** Only for a snapshot of a running sandbox. */
  readonly snapshotId?: string;
  readonly driver: string;
  /** Holds everything that the driver made for the snapshot, and is removed as a whole. */
  readonly dir: string;
  readonly versions: ComponentVersions;
  readonly bytes: number;
  /** Why the guest did not flush its file systems although it was asked to. */
  readonly unsynced?: string;
  readonly timings: Readonly<Record<string, number>>;
}

/** A volume of this node for one sandbox. Its image is an ext4 file system. */
export interface DriverVolume {
  readonly name: string;
  /** The image's file. */
  readonly path: string;
  /** Absolute folder in the guest. */
  readonly mountPath: string;
  readonly readOnly: boolean;
  /**
   * All folders that show the volume, for a volume of `mounts`. `mountPath` is among the writable
   * folders. An empty volume is filled from the first folder with `fill` that has files.
   */
  readonly mounts?: readonly {
    readonly path: string;
    readonly readOnly: boolean;
    readonly fill: boolean;
  }[];
}

export interface DriverSandbox {
  readonly sandboxId: string;
  readonly templateId: string;
  /** The sandbox's snapshot that its memory is based on; absent when it runs on its template's. */
  readonly snapshotId?: string;
  readonly pid?: number;
  /** Maps guest ports to the host addresses that reach them. */
  readonly ports: Readonly<Record<string, { host: string; port: number }>>;
  readonly timings: Readonly<Record<string, number>>;
  /** Absent without volumes. */
  readonly volumes?: readonly DriverVolume[];
  /** The guest's range of addresses. Absent for the default. */
  readonly subnet?: string | undefined;
  /** What `resize` can reach. Only in the result of an operation that has made a new machine. */
  readonly maxSize?: GuestSize;
  /** The problem of a sandbox that exists but cannot be used. */
  readonly note?: string;
  /** Its record cannot be read: template, ports and timings are blank and mean nothing. */
  readonly hasLostRecord?: true;
  /** Only in the result of `paused`: no memory is saved, so `resume` boots the sandbox. */
  readonly isDiskOnly?: true;
}

export interface Sighting {
  readonly kind: "running" | "paused" | "ended";
  readonly found: DriverSandbox;
}

/** Which sandboxes a survey has besides the running ones. */
export interface SurveyScope {
  readonly paused: boolean;
  readonly ended: boolean;
}

/**
 * `api` is what has passed between the daemon and the guest since it was last taken. `network`
 * counts since the start of the VM, or of its filter.
 */
export interface SandboxTraffic {
  readonly api?: GuestTraffic | undefined;
  readonly network?: GuestTraffic | undefined;
}

/** Why a sandbox's VM ended, as far as the driver could see. */
export interface DriverExit {
  readonly reason: SandboxEnd["reason"];
  readonly exitCode?: number;
  readonly signal?: number;
  readonly detail?: string;
  readonly exceeded?: SandboxEnd["exceeded"];
}

export interface StoppedFilesOptions {
  readonly mountPaths?: readonly string[];
  /** The rates at which the disk may be read. */
  readonly limits?: SandboxLimits | undefined;
}

export type GuestLog = (line: string) => void;

/** A file of a snapshot in a form that another host can use: it contains no path of this host. */
export interface SnapshotFile {
  /** Name within the snapshot, not a path. */
  readonly name: string;
  readonly path: string;
  /** `sha256:<hex>` of the encoded chunk manifest, as for an artifact. */
  readonly digest: string;
  readonly manifest: ChunkManifest;
}

/** Everything that another host needs to start a snapshot except the root filesystem artifact. */
export interface SnapshotExport {
  /** Description of the files for the same driver on the other host. Contains no path. */
  readonly description: Readonly<Record<string, number>>;
  readonly files: readonly SnapshotFile[];
  /** Removes files that were made for this export. Call it once they are opened or linked. */
  readonly release?: () => Promise<void>;
}

/**
 * A `rootfsPath` names an artifact's file. With the capability `onDemand` the file need not exist,
 * if `ChunkStore.prepare` has returned the path: guests then read the artifact's chunks on demand.
 * The choice is made at each start of a VM, so snapshots and sandboxes are the same in both cases.
 */
export interface RuntimeDriver {
  readonly name: "qemu" | "rootfs" | "exec";
  /**
   * Constant for the driver's lifetime. Callers check it before they begin work. An operation whose
   * capability is absent rejects with `driver_unsupported`, and changes nothing.
   */
  readonly capabilities: DriverCapabilities;
  probe(options?: { signal?: AbortSignal }): Promise<DriverProbe>;
  versions(): Promise<ComponentVersions>;
  /** What this host enforces on VMs. Only a driver that starts them itself has this. */
  isolation?(): HostIsolation;
  /**
   * Starts the template once on a copy-on-write disk, waits for the readiness probe, snapshots
   * memory, device state and disk into `dir`, and ends the VM. Creates `dir`, and removes it on
   * failure. With the capability `baseSnapshot`, the guest starts on this host's base snapshot, and
   * only the first call for a class of sizes may take the time of a boot.
   *
   * With `usesBase`, which needs that capability, the image is neither started nor read. The result
   * only links the base snapshot, and each `restore` starts the command anew. A guest with a
   * `probe`, or with a program in `start`, is started and saved all the same.
   * @throws AppError guest_assets_missing, guest_boot_failed, guest_probe_failed, snapshot_failed
   */
  makeSnapshot(
    input: {
      templateId: string;
      rootfsPath: string;
      guest: GuestSpec;
      dir: string;
      usesBase?: boolean;
    },
    options?: {
      signal?: AbortSignal;
      onLog?: GuestLog;
      onStep?: (step: string) => void;
      /** Reserves the space for the saved memory. Needs the capability `baseSnapshot`. */
      withSpace?: WithSpace;
    },
  ): Promise<DriverSnapshot>;
  /**
   * Gives another template the same snapshot, in the new folder `dir`. Shares the files if
   * possible; each of the two can be removed without the other.
   */
  copySnapshot(
    input: { templateId: string; snapshot: DriverSnapshot; dir: string },
    options?: { signal?: AbortSignal },
  ): Promise<DriverSnapshot>;
  /** Removes a snapshot and its warm VMs. Does nothing if it is gone. */
  removeSnapshot(snapshot: DriverSnapshot): Promise<void>;
  /**
   * Explains why the snapshot cannot be started now: one of its files, or of those it is based on,
   * is missing, unreadable or has changed its size. Undefined when it is complete.
   * @param mayBlock allows synchronous reads, which are several times faster: a daemon that starts
   * checks all its snapshots, and serves nothing yet
   */
  verifySnapshot(snapshot: DriverSnapshot, mayBlock?: boolean): Promise<string | undefined>;
  /**
   * Loads a snapshot without running it, if that tells whether the hypervisor can load what another
   * build of it has saved. `versions` has the result from then on.
   * @throws AppError restore_failed, driver_unavailable
   */
  tryLoad?(snapshot: DriverSnapshot): Promise<void>;
  /**
   * Starts a sandbox from a snapshot. Resolves when the guest is running and has its volumes. The
   * caller ensures that a volume has either one writer or only readers.
   * @param input.volumes the first volumes get the content of those that the snapshot has saved
   * @param input.isIdle leaves out the command, unless that runs in the snapshot already
   * @param input.sizing needs the capability `resize`
   * @param input.from leaves out the snapshot's memory, and with `image` also its written files;
   *   needs the capability `bootSnapshot`
   * @param options.onRefusal gets the messages about refused connections, instead of its log
   * @param options.withSpace as in `restart`
   * @param options.onPoolKind called with the warm pool that can serve this start, if there is one.
   *   Without a call, the pool is that of the snapshot and guest
   * @throws AppError restore_failed, sandbox_already_exists, driver_unavailable; with volumes also
   *   template_stale_needs_redo, driver_unsupported; with `sizing` also size_unavailable; where the
   *   command starts anew also command_not_found, command_not_executable, guest_probe_failed;
   *   invalid_request if a mount would hide files from programs that may not start anew
   */
  restore(
    input: {
      sandboxId: string;
      snapshot: DriverSnapshot;
      guest: GuestSpec;
      dir: string;
      volumes?: readonly DriverVolume[];
      isIdle?: boolean;
      sizing?: Sizing;
      /** As in `Sizing`, for too few drives, or for a mount over files that are in use. */
      mayStartAnew?: boolean;
      /** Other guests may serve volumes to the sandbox. */
      hasMounts?: boolean;
      /** Of the served volumes. A command that starts anew waits for `GuestLinks.completeMounts`. */
      servedPaths?: readonly string[];
      /** Those of `guest.options` that the snapshot's memory does not have yet. */
      newOptions?: GuestOptions;
      from?: "disk" | "image";
    },
    options?: {
      signal?: AbortSignal;
      awaitTurn?: AwaitTurn;
      withSpace?: WithSpace | undefined;
      onPoolKind?: (kind: PoolKind | undefined) => void;
      onRefusal?: GuestLog;
    },
  ): Promise<DriverSandbox>;
  /**
   * Freezes a running sandbox into `dir`, which must not exist and must lie beside the templates'
   * folders. Takes, within a single pause, the memory written since the start, the state of the
   * devices and the current disk. The sandbox continues in any case, also after a failure or an
   * abort. `restore` starts the result like a template's snapshot. It needs the root filesystem,
   * but outlives the sandbox and what that was started from. The files are flushed before this
   * resolves; on failure `dir` does not exist.
   *
   * With `sync` the guest is asked to flush its file systems right before the pause and for a
   * bounded time, so that the disk alone has everything its programs wrote. A guest that does not
   * comply is frozen anyway, and `unsynced` says why.
   *
   * With `boot`, which needs the capability `restart`, only the flushed disk is taken: the snapshot
   * is that of a guest which has booted from it.
   *
   * `versions` are those that the guest was booted with. `bytes` is the space on disk, without
   * the memory shared with the template. `timings` has `pause_ms`, the length of the pause;
   * `live_ms`, the work before it; and `total_ms`. A second call for the same sandbox, or a
   * rollback, waits for the first.
   * @throws AppError sandbox_not_found when it does not run; sandbox_unavailable when it has a
   *   `note`; snapshot_failed
   */
  snapshotSandbox(
    input: {
      sandboxId: string;
      snapshotId: string;
      dir: string;
      sync?: boolean;
      boot?: GuestSpec;
      /** The caller only flattens the root disk, so the sandbox may have volumes. */
      isNeverRestored?: boolean;
      /** Names all volumes of the sandbox, in the order of its start, to save them as well. */
      savedVolumes?: readonly string[];
    },
    options?: { signal?: AbortSignal; onStep?: (step: string) => void },
  ): Promise<DriverSnapshot>;
  /**
   * Like `snapshotSandbox` with `sync`, but takes only the root disk. The result links this host's
   * base snapshot, so `restore` mounts the disk and starts the command anew.
   * @param input.isLast the sandbox is removed afterwards. Its disk becomes read-only, which leaves
   *   no journal to replay
   * @param options.withSpace as in `restart`
   * @returns undefined, without any change, if the sandbox was not started from a base snapshot
   * @throws AppError as `snapshotSandbox`
   */
  snapshotDisk?(
    input: {
      sandboxId: string;
      snapshotId: string;
      dir: string;
      guest: GuestSpec;
      isLast: boolean;
    },
    options?: { signal?: AbortSignal; withSpace?: WithSpace },
  ): Promise<DriverSnapshot | undefined>;
  /**
   * Returns a running sandbox to a snapshot, its own or any other compatible one. Restores the
   * snapshot beside the running guest, switches over, and only then drops the old guest. Id, folder
   * and host ports stay the same, and `list` always has the sandbox. After a crash of this process
   * it is in one state or the other: `list` completes the switch and reports the state as
   * `snapshotId`.
   *
   * The sandbox's volumes get the content of the snapshot's volumes. For that the old guest ends
   * after a trial of the snapshot, so a later failure or a crash leaves the sandbox stopped, with
   * the files that it had. `beforeGuestEnds` runs right before that end, and prevents it by failing.
   *
   * `timings` has `running_ms`, from the call until the new guest ran, and `switch_ms`, during
   * which neither ran.
   * @throws AppError sandbox_not_found when it does not run; sandbox_unavailable when it has a
   *   `note`; restore_failed when the sandbox continues as it was
   */
  rollback(
    input: { sandboxId: string; snapshot: DriverSnapshot; guest: GuestSpec },
    options?: {
      signal?: AbortSignal;
      onStep?: (step: string) => void;
      beforeGuestEnds?: () => Promise<void>;
    },
  ): Promise<DriverSandbox>;
  /**
   * Saves a running sandbox with its memory, and ends its process. Its state survives restarts of
   * the host. After a failure or an abort the sandbox runs on. With `isDiskOnly`, which needs the
   * capability `restart`, the guest flushes its file systems and its memory is dropped. With `sync`
   * it flushes them, and keeps its memory.
   * @param options.thaw for a VM whose process is stopped because its programs must not run: lets
   *   the process continue, once it has the order to suspend its guest. Nothing is flushed then
   * @throws AppError sandbox_not_found when it does not run; sandbox_unavailable when it has a
   *   `note`; snapshot_failed
   */
  pause(
    input: { sandboxId: string; isDiskOnly?: boolean; sync?: boolean },
    options?: { signal?: AbortSignal; thaw?: (() => Promise<void>) | undefined },
  ): Promise<DriverSandbox>;
  /**
   * Keeps a guest that cannot be saved from running, or lets it continue. Needs neither disk space
   * nor the guest's help, and may be repeated. `list` gives a frozen sandbox `FROZEN_NOTE`, also
   * after a restart of the daemon. `pause` and `remove` still work.
   * @throws AppError sandbox_not_found, sandbox_unavailable, driver_unsupported
   */
  setFrozen?(sandboxId: string, isFrozen: boolean): Promise<void>;
  /**
   * Lets a paused sandbox continue where it was paused, with its host ports if they are free.
   * Without saved memory, or with `boots`, it is booted from its disk as by `restart`.
   * @param options.beforeRun awaited when the saved memory is loaded; if it fails, nothing runs
   * @param options.withSpace as in `restart`
   * @throws AppError sandbox_not_found when it is not paused; restore_failed, and it stays paused
   */
  resume(
    input: {
      sandboxId: string;
      guest: GuestSpec;
      boots?: boolean;
      servedPaths?: readonly string[];
    },
    options?: { signal?: AbortSignal; beforeRun?: () => Promise<void>; withSpace?: WithSpace },
  ): Promise<DriverSandbox>;
  /**
   * Boots a sandbox that has ended from its disk, with its host ports if they are free. Resolves
   * when its command is ready and it has its volumes. Only drivers with `restart` have this.
   * @param input.isIdle leaves out the sandbox's command
   * @param options.withSpace runs the steps that write much, such as a boot; most starts have none
   * @throws AppError sandbox_not_found when it has not ended; sandbox_unavailable when its disk
   *   cannot be used; restore_failed, and it stays stopped with its disk; driver_unavailable, with
   *   `may_have_succeeded` if only a later survey can tell the result, as for `resume`
   */
  restart?(
    input: {
      sandboxId: string;
      guest: GuestSpec;
      volumes?: readonly DriverVolume[];
      isIdle?: boolean;
      /** As in `restore`. */
      servedPaths?: readonly string[];
    },
    options?: { awaitTurn?: AwaitTurn; withSpace?: WithSpace | undefined; signal?: AbortSignal },
  ): Promise<DriverSandbox>;
  /**
   * Reads the disk of a sandbox that has ended, without changing it or mounting it on the host. The
   * methods also throw as `restart` does. Only drivers with `restart` have this.
   * They throw wrong_status with `meta.needs_guest` if the result depends on a volume or a mount.
   * @param options.mountPaths of served volumes and clients' folders, which only the caller knows
   */
  stoppedFiles?(sandboxId: string, options?: StoppedFilesOptions): GuestFiles;
  /**
   * Starts copies of a running sandbox, which is suspended for a moment. Each begins with its
   * memory and disk, and gets its own names, randomness and time, like a restored one.
   * @returns for each copy the sandbox, or why it did not start
   * @throws AppError as `snapshotSandbox`, when none could be started
   */
  fork(
    input: {
      sandboxId: string;
      copies: readonly {
        readonly sandboxId: string;
        readonly dir: string;
        /** Their images are replaced by copies of the original's volumes at the same folders. */
        readonly volumes?: readonly DriverVolume[];
      }[];
      guest: GuestSpec;
      /** The connections in private networks continue. */
      keepsPeers?: boolean | undefined;
    },
    options?: { signal?: AbortSignal },
  ): Promise<readonly (DriverSandbox | Error)[]>;
  /** Only drivers with the capability `sleep` have this. */
  readonly sleep?: DriverSleep;
  /** Only drivers whose guests can return memory have this. */
  readonly caches?: DriverCaches;
  /** Only drivers with the capability `move` have this. */
  readonly moves?: DriverMoves;
  /** Only drivers with the capability `volumes` have this. */
  readonly volumes?: DriverVolumes;
  /** Absent if the driver cannot measure the disks of its guests. */
  readonly disks?: DriverDisks;
  readonly layers?: DriverLayers;
  /** Present with the capability `baseSnapshot`. */
  readonly bases?: DriverBases;
  /** Lists the paused sandboxes. They are neither in `list` nor in `ended`. */
  paused(): Promise<readonly DriverSandbox[]>;
  /**
   * Makes a sandbox's snapshot independent: writes the disk as its guest saw it to `to`, a new
   * sparse raw file with its journal replayed. This file becomes the snapshot's root filesystem;
   * the layer above it only holds what the replay changed. On failure `to` does not exist, and the
   * snapshot is unusable. With `keep` the snapshot stays as it is in any case.
   * @param input.volumePaths for each saved volume, the folders of `to` that get its files
   * @throws AppError snapshot_not_found when it is not complete; snapshot_failed
   */
  flattenSnapshot(
    input: {
      snapshot: DriverSnapshot;
      to: string;
      keep?: boolean;
      volumePaths?: readonly (readonly string[])[];
    },
    options?: { signal?: AbortSignal },
  ): Promise<{
    readonly snapshot: DriverSnapshot;
    readonly rootfs: Pick<SnapshotFile, "digest" | "manifest">;
  }>;
  /**
   * Like `flattenSnapshot`, but gives `target` only the chunks that were written over the root
   * filesystem, which must be an artifact. Only drivers with `onDemand` have this.
   * @throws AppError as `flattenSnapshot`, and those of `target`
   */
  flattenChanges?(
    input: {
      snapshot: DriverSnapshot;
      target: ChangeTarget;
      keep?: boolean;
      volumePaths?: readonly (readonly string[])[];
    },
    options?: { signal?: AbortSignal },
  ): Promise<DriverSnapshot>;
  /**
   * Lists the snapshot's files, whose content does not change while it exists. Reads all of them.
   * @param options.keepsMemoryLayer lists the memory as it is stored, for `isLayered`
   * @throws AppError snapshot_not_found when it is not complete; snapshot_failed
   */
  exportSnapshot(
    snapshot: DriverSnapshot,
    options?: { signal?: AbortSignal; keepsMemoryLayer?: boolean },
  ): Promise<SnapshotExport>;
  /**
   * Creates a snapshot in the new folder `dir` from another host's export. The caller has checked
   * the digests of the files. They are hard-linked if possible and copied otherwise, so the caller
   * may remove its own afterwards. The root filesystem is used in place.
   * @throws AppError snapshot_failed when a file is missing or does not match the description
   */
  importSnapshot(
    input: {
      templateId: string;
      /** Absent for a template's snapshot. */
      snapshotId?: string;
      versions: ComponentVersions;
      description: SnapshotExport["description"];
      files: readonly Pick<SnapshotFile, "name" | "path">[];
      /** The files may be layers, whose digests are trusted: from a member, the bucket or a backup. */
      isLayered?: boolean;
      rootfsPath: string;
      dir: string;
    },
    options?: { signal?: AbortSignal },
  ): Promise<DriverSnapshot>;
  /**
   * Changes what a running sandbox may reach to `network` and `isolated` of `guest`. Connections
   * that are denied from now on end.
   * @throws AppError sandbox_not_found; sandbox_unavailable; driver_unsupported when the sandbox
   *   runs in a VM that cannot get a network filter
   */
  setNetwork(sandboxId: string, guest: GuestSpec): Promise<void>;
  /**
   * Replaces the rates of a running sandbox's disks. `setNetwork` replaces the rate of its network.
   * @throws AppError sandbox_not_found, sandbox_unavailable
   */
  limitDisks?(sandboxId: string, limits: SandboxLimits): Promise<void>;
  /**
   * Changes the `restore`, `restart` or booting `resume` that is under way for the sandbox, if there
   * is one. A driver whose starts never wait for the guest's programs does not need this.
   */
  changeStart?(sandboxId: string, change: StartChange): Promise<void>;
  /**
   * Gives a running sandbox the processors and memory of `guest`. Memory must not shrink. Only
   * drivers with `resize` have this.
   * @throws AppError sandbox_not_found; sandbox_unavailable; size_unavailable
   */
  resize?(sandboxId: string, guest: GuestSpec): Promise<void>;
  /**
   * Lists the running sandboxes that need `setNetwork`: their filter has ended, or they were
   * started without a filter.
   */
  listUnfiltered?(): readonly string[];
  /** True if the driver sends connections to `GuestSpec.redirectedPorts` to the node's proxy. */
  readonly redirectsToProxy?: true;
  /**
   * Moves forwarded ports of a running sandbox to the given ports of the host.
   * @param hostPorts by the guest's port
   * @throws AppError host_port_in_use, after which the sandbox may lack these forwards
   */
  bindPorts?(sandboxId: string, hostPorts: ReadonlyMap<number, number>): Promise<DriverSandbox>;
  /**
   * Gives access to a running sandbox's processes and files.
   * @throws AppError sandbox_not_found; sandbox_unavailable when the guest does not respond;
   *   driver_unsupported when the guest's agent is too old for such access
   */
  guest(sandboxId: string): Promise<GuestAccess>;
  /**
   * Milliseconds by which a sandbox's clock was ahead of this host's at the last check, which was
   * followed by a correction. Undefined when that is unknown.
   */
  clockOffset?(sandboxId: string): number | undefined;
  /**
   * Reads a part of the log of a sandbox's command, also after its end.
   * @throws AppError sandbox_not_found, driver_unsupported
   */
  commandLog(sandboxId: string, options?: LogRequest): Promise<LogTail>;
  /**
   * Calls the listener right after a sandbox's process has ended, with its pid, unless `remove`
   * ended it. Without this method, only `list` shows the end.
   */
  watchExits?(listener: (sandboxId: string, pid: number) => void): void;
  /** Measures what this host spends on a sandbox. */
  measure?(sandboxId: string): Promise<DriverUse>;
  /**
   * Estimates generously how much disk a pause or snapshot of a running sandbox would take now.
   * @throws Error when the sandbox does not run
   */
  measureSave?(sandboxId: string): Promise<SaveSize>;
  takeTraffic?(sandboxId: string): Promise<SandboxTraffic>;
  /**
   * Like `takeTraffic` for each running sandbox that has had traffic since the last call. Covers all
   * sandboxes; the lists of several drivers are joined.
   * @returns also the process to which `network` belongs
   */
  takeChangedTraffic?(): Promise<
    readonly (SandboxTraffic & { readonly sandboxId: string; readonly pid: number | undefined })[]
  >;
  /** Explains why a sandbox exited. Call it only for a sandbox whose process is gone. */
  exitStatus?(sandboxId: string): Promise<DriverExit>;
  /**
   * Ends the sandbox and removes its folder. Does nothing if it is gone.
   * @param options.onLog gets the log of the sandbox's command, if there is one, before that goes
   */
  remove(sandboxId: string, options?: { onLog?: (log: LogPart) => Promise<void> }): Promise<void>;
  /**
   * Lists the sandboxes with a living process, including those from before a daemon restart and
   * those that do not respond; `note` describes the problem. First repairs a sandbox whose snapshot
   * or rollback the restart interrupted, and resumes one that stopped on a full disk if there is
   * space again.
   * @throws Error when the sandboxes cannot be determined, which says nothing about any of them
   */
  list(): Promise<readonly DriverSandbox[]>;
  /**
   * Lists the sandboxes that have no process and are not paused, also those with damaged files.
   * Their folders stay until `remove`.
   */
  ended(): Promise<readonly DriverSandbox[]>;
  /**
   * Does the work of `surveyDriver`, but returns only the changes, by the sandbox's id. Covers all
   * sandboxes; the results of several drivers merge as `Changes` describes.
   * @throws Error as `list`
   */
  takeSurveyChanges?(options: SurveyScope & { isFull: boolean }): Promise<Changes<Sighting>>;
  /**
   * Ends the processes and removes the folders that are in this driver's directories but belong to
   * no sandbox. Returns the pids.
   * @param known ids of sandboxes whose processes and folders are left alone in any case
   */
  reap(known?: ReadonlySet<string>): Promise<readonly number[]>;
  usage(): Promise<{ sandboxes: number; processes: number; memoryBytes: number }>;
  /**
   * Keeps up to `size` processes ready for the snapshot, so that `restore` is faster. The last call
   * counts. Resolves when the processes are ready.
   * @param options.onlyShrinks starts no process, so the snapshot need not exist any more
   */
  warm(
    snapshot: DriverSnapshot,
    guest: GuestSpec,
    size: number,
    options?: { onlyShrinks?: boolean },
  ): Promise<void>;
  /**
   * Makes the base snapshot on which images with this guest start, unless the host has it.
   * @throws AppError size_unavailable, guest_boot_failed, guest_assets_missing, driver_unavailable
   */
  prepareBase?(
    guest: GuestSpec,
    options: { signal: AbortSignal; beforeBoot: () => Promise<unknown> },
  ): Promise<PoolKind>;
  /**
   * Makes the base snapshot that `restart` would need for a sandbox in any state, unless the host
   * has it, and keeps it for an hour.
   * @throws AppError as `prepareBase` and `withSpace`
   */
  keepRestartBase?(
    input: { sandboxId: string; guest: GuestSpec; volumeCount: number },
    options: { signal: AbortSignal; withSpace: WithSpace },
  ): Promise<void>;
  /** Ends helpers and warm VMs. With `keepSandboxes` the sandboxes keep running. */
  close(options: { keepSandboxes: boolean }): Promise<void>;
}

/**
 * A driver may call this before the part of a start that keeps a processor busy, and must then call
 * the result after that part.
 */
export type AwaitTurn = () => Promise<() => void>;

/** The arguments of `RuntimeDriver.warm` for processes that can serve the same starts. */
export interface PoolKind {
  readonly snapshot: DriverSnapshot;
  readonly guest: GuestSpec;
}

/** A sandbox started by a different driver than the current one. */
export interface ForeignSandbox {
  readonly driver: string;
  /** False only when it is certain that none of its processes runs. */
  readonly isAlive: boolean;
}

/** Finds and stops sandboxes without the driver that started them. */
export interface ForeignSandboxes {
  /**
   * Undefined for a sandbox of the current driver, and when nothing is left of it.
   * @throws Error when its folder cannot be read
   */
  find(sandboxId: string): Promise<ForeignSandbox | undefined>;
  /**
   * Ends the sandbox and removes its folder.
   * @throws AppError driver_unavailable when only its own driver can do that
   */
  remove(sandboxId: string): Promise<void>;
}

/** The part of a runtime driver that works on the volumes of running sandboxes and of snapshots. */
export interface DriverVolumes {
  /** Reports whether a start from the snapshot needs volumes. False if its record cannot be read. */
  areSavedIn(snapshot: { readonly dir: string }): Promise<boolean>;
  /**
   * Lets the guest flush, and creates the image `to` with the volume as of that moment.
   * @throws AppError snapshot_failed, sandbox_not_found, sandbox_unavailable
   */
  capture(sandboxId: string, input: { readonly name: string; readonly to: string }): Promise<void>;
  /**
   * Gives the guest the space by which the images of its volumes have grown. The driver also does
   * this when it starts or resumes a sandbox.
   * @throws AppError sandbox_not_found, sandbox_unavailable
   */
  grow(sandboxId: string): Promise<void>;
}

export interface StartChange {
  /** The start's guest, with other network rules and rates. */
  readonly guest?: GuestSpec;
  /** The start succeeds without its probe and its ready command, unless it boots a kernel. */
  readonly skipsReadiness?: boolean;
}
