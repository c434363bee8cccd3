/** Restores a sandbox from a snapshot, with a new VM or with a VM from the warm pool. */
import { link, mkdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import {
  withTimeLimit,
  type DriverSnapshot,
  type PoolKind,
  type RuntimeDriver,
} from "../../../domain/index.ts";
import { makeFolders } from "../../../system/durable.ts";
import { warmUp } from "../../agent/warm-up.ts";
import { alreadyExists, markSandboxFolder } from "../folders/sandbox-folders.ts";
import { backingFile, type BackingSnapshot } from "../folders/vm-folder.ts";
import {
  type ConnectedAgent,
  type Continuation,
  type GuestOwner,
  type Initialization,
  connectGuest,
  handOver,
  initializeGuest,
} from "../guests/initialization.ts";
import type { PreparedVm, RestoreConfig, RestoreDeps } from "../hypervisor.ts";
import { listStateFiles, readIntactSnapshot } from "../folders/snapshot-record.ts";
import { toGuestLimit } from "../guest-limit.ts";
import { assignImage } from "./warm-bases.ts";
import type { WarmPool, WarmVm } from "./warm-pool.ts";
import { supportsConnections } from "../../old-guests/index.ts";

/** A guest normally needs less than a second. */
const WARM_UP_MS = 30_000;

export type RestoreInput = Parameters<RuntimeDriver["restore"]>[0] &
  Pick<Continuation, "keepsPeers">;

export interface Restored extends WarmVm, Initialization {
  /** Milliseconds from the request until the guest's processors ran. */
  readonly runningMs: number;
}

/** @throws DamagedFile */
export async function readRestoreConfig(
  { hypervisor }: Pick<RestoreDeps, "hypervisor">,
  { snapshot, guest, volumes = [] }: Pick<RestoreInput, "snapshot" | "guest" | "volumes">,
): Promise<RestoreConfig> {
  const record = await readIntactSnapshot(hypervisor.format, snapshot.dir);
  const savedCount = record.volumeBytes?.length ?? 0;
  if (volumes.length < savedCount) throw new Error(`the snapshot needs ${savedCount} volumes`);
  return {
    snapshot,
    record,
    network: guest,
    resources: guest,
    guestPorts: guest.exposedPorts,
    volumes,
  };
}

/**
 * Makes `dir` the folder of a sandbox that starts from the snapshot. Links the snapshot's files
 * into it, because another snapshot may replace them.
 */
export async function fillFolder(
  { hypervisor: { format }, launcher }: RestoreDeps,
  { snapshot, record }: RestoreConfig,
  dir: string,
): Promise<BackingSnapshot> {
  const { names } = await listStateFiles(format, snapshot.dir);
  const writes = [
    markSandboxFolder(dir, format.driver),
    ...names.map((name) => link(join(snapshot.dir, name), join(dir, backingFile(name)))),
  ];
  // After a failure the folder is removed, so no write may be under way then.
  await Promise.allSettled(writes);
  await Promise.all(writes);
  const { diskBytes, rootfsPath } = record;
  const versions = launcher.restoreVersions(snapshot.versions, record.machine);
  return { ...record.machine, diskBytes, rootfsPath, versions };
}

/**
 * A template's guest is saved at an arbitrary moment after it is ready, so it may run a little
 * longer. A user's snapshot may be in the middle of work that only its sandboxes should continue.
 */
const mayRunAhead = ({ snapshotId, versions }: DriverSnapshot): boolean =>
  snapshotId === undefined && supportsConnections(versions.agent_version);

async function runAhead(deps: RestoreDeps, { vm, awaitsImage }: WarmVm): Promise<ConnectedAgent> {
  const agent = connectGuest(vm, deps);
  await loadAndResume(vm);
  await warmUp(agent.connection, vm.subnet, !awaitsImage, deps);
  await vm.suspend();
  if (awaitsImage) await vm.rootDrive.eject();
  return agent;
}

/** @throws AppError guest_boot_failed, restore_failed, sandbox_unavailable; the signal's reason */
export async function startWarmVm(
  deps: RestoreDeps,
  config: RestoreConfig,
  dir: string,
  signal: AbortSignal,
): Promise<WarmVm> {
  await makeFolders(dir, 0o700);
  let vm: PreparedVm | undefined;
  try {
    const backing = await fillFolder(deps, config, dir);
    vm = await deps.launcher.prepare(config, dir);
    const { awaitsImage = false } = config.record;
    const warm = { vm, backing, awaitsImage, ports: await vm.forwardedPorts(config.guestPorts) };
    if (!mayRunAhead(config.snapshot)) return warm;
    const limit = toGuestLimit("run its first steps", {
      clock: deps.clock,
      signal,
      ms: WARM_UP_MS,
    });
    return { ...warm, agent: await withTimeLimit(runAhead(deps, warm), limit) };
  } catch (error) {
    await vm?.kill();
    await rm(dir, { recursive: true, force: true });
    throw error;
  }
}

export interface StartDeps extends RestoreDeps {
  readonly pool: WarmPool;
  /** Undefined for a start that can use no warm VM. */
  readonly kind: PoolKind | undefined;
  readonly readConfig: () => Promise<RestoreConfig>;
}

const isTaken = (error: unknown): boolean =>
  ["EEXIST", "ENOTEMPTY"].includes((error as NodeJS.ErrnoException).code ?? "");

/**
 * @param began monotonic time of the request
 * @throws AppError sandbox_already_exists, restore_failed
 */
export async function startSandbox(
  deps: StartDeps,
  input: RestoreInput,
  began: number,
): Promise<Restored> {
  const { sandboxId, dir } = input;
  try {
    const pooled = await restorePooled(deps, input, began);
    if (pooled !== undefined) return pooled;
    await mkdir(dir, { mode: 0o700 });
    return await restoreNew(deps, await deps.readConfig(), input, began);
  } catch (cause) {
    if (isTaken(cause)) throw alreadyExists(sandboxId, cause);
    const what = `sandbox ${sandboxId} could not be restored`;
    const error = await deps.hypervisor.explain("restore_failed", dir, what, cause);
    await rm(dir, { recursive: true, force: true });
    throw error;
  }
}

/** `dir` must exist and be empty. On failure the caller removes it. */
async function restoreNew(
  deps: RestoreDeps,
  config: RestoreConfig,
  { sandboxId, guest, dir, keepsPeers }: RestoreInput,
  began: number,
): Promise<Restored> {
  // Comes first, because among many running guests each step waits long for a processor.
  const backing = await fillFolder(deps, config, dir);
  const vm = await deps.launcher.prepare(config, dir);
  try {
    const initialization = initializeFrom(
      deps,
      vm,
      config.snapshot,
      { sandboxId, guest },
      { keepsPeers },
    );
    // Must be requested first: a VM may respond to nothing while it loads the state.
    const ports = vm.forwardedPorts(config.guestPorts);
    await Promise.all([ports, loadAndResume(vm)]);
    const runningMs = deps.clock.monotonic() - began;
    const { awaitsImage = false } = config.record;
    return { vm, ports: await ports, backing, awaitsImage, ...initialization, runningMs };
  } catch (error) {
    await vm.kill();
    throw error;
  }
}

/** Uses a warm VM. Undefined when there is none, or when it had died unnoticed. */
async function restorePooled(
  deps: StartDeps,
  input: RestoreInput,
  began: number,
): Promise<Restored | undefined> {
  const { sandboxId, dir } = input;
  const { kind, pool } = deps;
  if (kind === undefined) return undefined;
  const warm = await pool.take(kind.snapshot, kind.guest);
  if (warm === undefined) return undefined;
  try {
    return await restoreWarm({ ...deps, kind }, warm, input, began);
  } catch (error) {
    if (isTaken(error)) throw error;
    deps.log.warn("a warm VM failed; starting a new VM", { sandbox_id: sandboxId, err: error });
    await rm(dir, { recursive: true, force: true });
    return undefined;
  }
}

/** Turns the warm VM's folder into `dir`, which must not exist yet. */
async function restoreWarm(
  deps: StartDeps & { readonly kind: PoolKind },
  warm: WarmVm,
  { sandboxId, guest, snapshot, dir }: RestoreInput,
  began: number,
): Promise<Restored> {
  const { vm } = warm;
  const poolDir = vm.dir;
  try {
    await rename(poolDir, dir);
    vm.dir = dir;
    vm.assignTo(sandboxId);
    const assigned = warm.awaitsImage
      ? await assignImage(deps, warm, deps.kind, await deps.readConfig())
      : warm;
    const { agent } = warm;
    const initialization =
      agent === undefined
        ? initializeFrom(deps, vm, snapshot, { sandboxId, guest })
        : handOver(vm, agent, { sandboxId, guest }, deps);
    await (agent === undefined ? loadAndResume(vm) : vm.resume());
    return { ...assigned, ...initialization, runningMs: deps.clock.monotonic() - began };
  } catch (error) {
    await vm.kill();
    await rm(poolDir, { recursive: true, force: true });
    throw error;
  }
}

async function loadAndResume(vm: PreparedVm): Promise<void> {
  await vm.load();
  await vm.resume();
}

export const initializeFrom = (
  deps: RestoreDeps,
  vm: PreparedVm,
  { versions }: DriverSnapshot,
  owner: GuestOwner,
  continuation?: Continuation,
): Initialization =>
  initializeGuest(vm, { ...owner, agentVersion: versions.agent_version }, deps, continuation);
