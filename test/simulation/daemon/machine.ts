/**
 * The host of a simulated daemon: its files and its VM processes, which outlive the daemon. Written
 * data is durable when the call resolves. VMs end with the host, not with the daemon. Reports file
 * operations that must never happen.
 */
import type {
  ArtifactSidecar,
  ChunkManifest,
  DriverExit,
  DriverSandbox,
  DriverSnapshot,
} from "../../../src/domain/index.ts";
import type { Disk } from "../disk.ts";
import type { Host } from "../world.ts";
import type { GuestMemory } from "./guest.ts";
import { frozenContent } from "./images.ts";
import type { SimWorker } from "./worker.ts";

/** The folder of the checkpoints that a node holds for others. */
export const COPIES = "/copies/";

export interface Vm {
  sandbox: DriverSandbox;
  /** The snapshot's folder with the sandbox's memory. */
  base: string;
  /** Version of the guest image that it was booted with. */
  guest: string;
  /** Digest of its root filesystem. */
  rootfs: string;
  /** Stands for its memory in the scenario `moves`: rises while it runs. */
  work?: number;
  /** Paths of the images of its volumes. */
  volumes?: readonly string[];
  /** Only with `Machine.hasAgents`. A stop and a pause of only the disk drop it. */
  memory?: GuestMemory;
  /** How the guest has last ended. */
  exit?: DriverExit;
}

export interface HeldFile {
  readonly bytes: Uint8Array;
  readonly manifest: ChunkManifest;
  /** By artifact id. */
  readonly sidecars: Map<string, ArtifactSidecar>;
}

export interface PartialFile {
  readonly manifest: ChunkManifest;
  readonly bytes: Uint8Array;
  /** State at the last checkpoint. */
  have: Uint8Array;
}

/** Hooks for the code that checks the simulation. */
export interface MachineEvents {
  /** Called for something that must not happen. */
  fail(what: string): void;
  /** Called when this node deletes its last copy of an artifact. */
  removesBytes(node: string, digest: string, artifactId: string): void;
  /** Called when this node deletes the folder of a finished snapshot. */
  removesSnapshot(node: string, snapshot: DriverSnapshot): void;
}

/** Probability, from 0 to 1, that a call to the host fails. */
export interface Trouble {
  effects: number;
}

export class Machine {
  readonly host: Host;
  readonly disk: Disk;
  readonly events: MachineEvents;
  readonly trouble: Trouble;
  /** Folders of finished VM snapshots, and `.new` ones of work in progress. */
  readonly dirs = new Map<string, DriverSnapshot | undefined>();
  /** Images and records of volumes, by path. */
  readonly volumeFiles = new Map<string, string>();
  /** The parent of these folders. It may move while the daemon is down. */
  templates = "/templates";
  /** The parent cannot be read until then, because its disk is late or fails for a while. */
  unreadableUntil = 0;
  /** The daemon started without seeing its folders, so they may still contain leftovers. */
  missedSweep = false;
  /** Files of checkpoints that are being sent or received, by path. */
  readonly moveFiles = new Map<string, string>();
  /** Imported sandboxes that a loss of power would take. */
  readonly unflushed = new Set<string>();
  /** Paths of volumes that a loss of power would empty. */
  readonly unflushedVolumes = new Set<string>();
  /** Paths of other nodes' checkpoints that a loss of power would empty. */
  readonly unflushedCopies = new Set<string>();
  /** Small files in those folders, by path. */
  readonly sidecars = new Map<string, string>();
  readonly vms = new Map<string, Vm>();
  /** Paused sandboxes. Their state is on the disk, and survives a loss of power. */
  readonly paused = new Map<string, Vm>();
  /** Sandboxes of which only the disk is left. */
  readonly stopped = new Map<string, Vm>();
  /** The guest in each snapshot of a sandbox, by the name of its folder. */
  readonly savedVms = new Map<string, Vm>();
  /** How often each sandbox has launched its main command. */
  readonly launches = new Map<string, number>();
  /** The sandboxes whose pause fails. */
  readonly unsavable = new Set<string>();
  /** By digest. */
  readonly files = new Map<string, HeldFile>();
  /** Digests that guests here may read from other nodes. */
  readonly prepared = new Set<string>();
  /** Digest of the root filesystem below each snapshot, by the name of its folder. */
  readonly rootfs = new Map<string, string>();
  readonly partials = new Map<string, PartialFile>();
  readonly scratch = new Map<string, Uint8Array>();
  /** Version of the guest image that this host boots now. */
  guest = "g1";
  /** If false, every boot of a guest fails. */
  boots = true;
  /** Only nodes that run guests have layers, and share the saved memory of their templates. */
  runsGuests = false;
  /** Guests have an agent, and keep their disks when they end. */
  hasAgents = false;
  /** The present daemon's way to those guests. */
  worker: SimWorker | undefined;
  lastPid = 0;
  /** Called before and after each effect of a daemon whose guests have agents. May cause a fault. */
  onStep: ((step: string) => void) | undefined;
  beforePowerOff: (() => void) | undefined;

  constructor(host: Host, disk: Disk, events: MachineEvents, trouble: Trouble) {
    this.host = host;
    this.disk = disk;
    this.events = events;
    this.trouble = trouble;
  }

  /**
   * Waits as long as an effect on the host takes. Calls from an earlier incarnation of the daemon
   * never return.
   * @throws Error if the disk is full, or the seed has drawn a failure
   */
  async takes(lowMs: number, highMs: number, options: { signal?: AbortSignal } = {}) {
    const { world } = this.host;
    await this.host.clock().sleep(world.chance.between(lowMs, highMs), options);
    if (this.isUnreadable) throw new Error("EIO: i/o error");
    if (this.disk.fullUntil > world.now) throw new Error("ENOSPC: no space left on device");
    if (this.trouble.effects > 0 && world.chance.happens(this.trouble.effects)) {
      world.count("failed effects");
      throw new Error("EIO: i/o error");
    }
  }

  /** Reports a step of the daemon. @returns whether the daemon has died there */
  diesAt(step: string): boolean {
    const { incarnation } = this.host;
    this.onStep?.(step);
    return this.host.incarnation !== incarnation;
  }

  /** Like `diesAt`, but never resolves for a daemon that has died. */
  async passStep(step: string): Promise<void> {
    if (this.diesAt(step)) await new Promise(() => undefined);
  }

  stopVm(vm: Vm, exit: DriverExit): void {
    const { sandboxId } = vm.sandbox;
    this.host.world.note(`${sandboxId} has ended: ${exit.reason}`);
    this.vms.delete(sandboxId);
    this.stopped.set(sandboxId, { ...vm, memory: undefined, exit });
  }

  get isUnreadable(): boolean {
    return this.unreadableUntil > this.host.world.now;
  }

  /** Moves the folders while the daemon is down, so that paths in its rows are outdated. */
  move(): void {
    const before = this.templates;
    this.templates = `${before}~`;
    const moved = (path: string) =>
      path.startsWith(`${before}/`) ? this.templates + path.slice(before.length) : path;
    for (const held of [this.dirs, this.sidecars] as Map<string, unknown>[]) {
      for (const [path, content] of [...held]) {
        held.delete(path);
        held.set(moved(path), content);
      }
    }
    for (const vm of [...this.vms.values(), ...this.paused.values()]) vm.base = moved(vm.base);
  }

  /** Deletes a folder or file with everything in it. */
  drop(path: string): void {
    this.scratch.delete(path);
    for (const sidecar of [...this.sidecars.keys()]) {
      if (sidecar === path || sidecar.startsWith(`${path}/`)) this.sidecars.delete(sidecar);
    }
    for (const dir of [...this.dirs.keys()]) {
      if (dir !== path && !dir.startsWith(`${path}/`)) continue;
      this.#assertUnused(dir, "removed");
      const snapshot = this.dirs.get(dir);
      this.dirs.delete(dir);
      if (snapshot !== undefined) this.events.removesSnapshot(this.host.name, snapshot);
    }
  }

  /** Creates a hard link to a file of a snapshot on this host. */
  link(from: string, to: string): void {
    const dir = from.slice(0, from.lastIndexOf("/"));
    const snapshot = this.dirs.get(dir);
    if (snapshot === undefined) throw new Error(`ENOENT: ${from}`);
    this.scratch.set(to, frozenContent(snapshot, from.slice(dir.length + 1)).bytes);
  }

  /** Makes a finished snapshot visible under its name atomically. */
  publish(dir: string, snapshot: DriverSnapshot): void {
    if (this.dirs.has(dir)) this.#assertUnused(dir, "written over");
    this.dirs.delete(`${dir}.new`);
    this.dirs.set(dir, snapshot);
  }

  /** Power loss. Unlike the exit of a daemon, this stops the VMs. */
  powerOff(): void {
    this.beforePowerOff?.();
    if (this.hasAgents)
      for (const vm of this.vms.values()) this.stopVm(vm, { reason: "node_lost" });
    this.vms.clear();
    for (const path of this.unflushedVolumes) {
      if (this.volumeFiles.has(path)) this.volumeFiles.set(path, "");
    }
    this.unflushedVolumes.clear();
    for (const path of this.unflushedCopies) {
      if (this.moveFiles.has(path)) this.moveFiles.set(path, "");
    }
    this.unflushedCopies.clear();
    for (const id of this.unflushed) this.paused.delete(id);
    this.unflushed.clear();
    this.boot();
  }

  /** Work in progress ends with its process. */
  boot(): void {
    this.scratch.clear();
    for (const path of this.moveFiles.keys())
      if (!path.startsWith(COPIES)) this.moveFiles.delete(path);
    for (const dir of [...this.dirs.keys()]) {
      if (dir.endsWith(".new") || dir.startsWith("/work/")) this.dirs.delete(dir);
    }
  }

  #assertUnused(dir: string, what: string): void {
    for (const [sandbox, { base }] of this.vms) {
      if (base === dir) {
        this.events.fail(`${dir} was ${what} on ${this.host.name} while ${sandbox} runs on it`);
      }
    }
  }
}
