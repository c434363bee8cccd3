/** Starts, snapshots, rolls back and stops the sandboxes of an exec driver. */
import { mkdir, rm } from "node:fs/promises";
import { basename, join } from "node:path";
import {
  AppError,
  errorText,
  explainFailure,
  isAppError,
  KeyedLock,
  type Clock,
  type DriverSandbox,
  type DriverSnapshot,
  type GuestSpec,
  type Log,
  type RuntimeDriver,
  FROZEN_NOTE,
} from "../../domain/index.ts";
import { makeFolders, removeDurably } from "../../system/durable.ts";
import {
  beingDeleted,
  createSandboxFolder,
  exists,
  findDriver,
  findSandboxFolder,
  foldersIn,
  isLeftover,
  lostRecordError,
  markSandboxFolder,
  unavailable,
  withoutRecord,
} from "../vm/folders/sandbox-folders.ts";
import { roundTiming, workFolder } from "../vm/folders/snapshot-folders.ts";
import type { Executable } from "./call.ts";
import { toGuestRequest, type Instance, type InstanceResponse } from "./contract.ts";
import { translateError } from "./failure.ts";
import {
  readSandbox,
  runningAs,
  SANDBOX_RECORD,
  toInstance,
  toSandbox,
  writeSandbox,
  type BackingSnapshot,
  type SandboxRecord,
} from "./sandbox-folder.ts";
import {
  publishSnapshot,
  readOwnSnapshot,
  toSnapshotRequest,
  type SnapshotRecord,
} from "./snapshot-folder.ts";
import { FrozenInstances } from "./frozen-instances.ts";

export interface ExecSandboxDeps {
  readonly executable: Executable;
  /** The name that the executable reports for itself. */
  readonly runtime: string;
  readonly sandboxesDir: string;
  readonly clock: Clock;
  readonly log: Log;
}

type RestoreInput = Parameters<RuntimeDriver["restore"]>[0];
type RollbackInput = Parameters<RuntimeDriver["rollback"]>[0];

export class ExecSandboxes {
  readonly #deps: ExecSandboxDeps;
  readonly #lock = new KeyedLock();
  /** The executable is not asked about these, because it may wait for their response. */
  readonly #frozen = new FrozenInstances();
  /** Ids of sandboxes that are being started. */
  readonly #starting = new Set<string>();

  constructor(deps: ExecSandboxDeps) {
    this.#deps = deps;
  }

  #folder(sandboxId: string): string {
    return join(this.#deps.sandboxesDir, sandboxId);
  }

  #withLock<T>(
    sandboxId: string,
    signal: AbortSignal,
    work: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    return this.#lock.run(sandboxId, work, { signal });
  }

  settled(): Promise<void> {
    return this.#lock.settled();
  }

  /** @throws AppError restore_failed when the snapshot is missing or damaged */
  async #snapshot({ dir }: DriverSnapshot, what: string): Promise<SnapshotRecord> {
    return readOwnSnapshot(dir, this.#deps.runtime).catch((cause: unknown) => {
      throw explainFailure("restore_failed", what, cause);
    });
  }

  /** @throws AppError sandbox_already_exists or restore_failed, leaving nothing behind */
  async restore(input: RestoreInput, signal: AbortSignal): Promise<DriverSandbox> {
    const { executable, clock } = this.#deps;
    const { sandboxId, snapshot, guest, dir } = input;
    signal.throwIfAborted();
    const began = clock.monotonic();
    const what = `sandbox ${sandboxId} could not be restored`;
    const from = await this.#snapshot(snapshot, what);
    await createSandboxFolder(sandboxId, dir);
    this.#starting.add(sandboxId);
    const instance = toInstance(sandboxId, dir);
    try {
      await mkdir(instance.dir, { mode: 0o700 });
      await markSandboxFolder(dir, "exec");
      const generation = 1;
      const record: SandboxRecord = {
        format: 1,
        sandbox_id: sandboxId,
        generation,
        busy: false,
        timings: {},
        runtime: this.#deps.runtime,
        origins: { [generation]: toBackingSnapshot(snapshot, from) },
      };
      await writeSandbox(dir, record);
      const response = await executable.call(
        "restore",
        {
          instance,
          generation,
          snapshot: toSnapshotRequest(snapshot.dir, from),
          rootfs_path: from.rootfs_path,
          guest: toGuestRequest(guest),
        },
        { signal, dir: instance.dir, onLine: this.#logLines(sandboxId) },
      );
      const timings = { running_ms: roundTiming(clock.monotonic() - began) };
      const running = { ...runningAs(record, { ...response.instance, generation }), timings };
      await writeSandbox(dir, running);
      return toSandbox(running) as DriverSandbox;
    } catch (error) {
      await this.#end(instance, dir);
      throw translateError(error, "restore_failed", what, { not_running: "restore_failed" });
    } finally {
      this.#starting.delete(sandboxId);
    }
  }

  #logLines(sandboxId: string): (line: string) => void {
    return (line) => this.#deps.log.debug("exec driver says", { sandbox_id: sandboxId, line });
  }

  /**
   * Stops an instance and removes its folder. If the executable fails, the folder stays for `reap`.
   */
  async #end(instance: Instance, dir: string): Promise<readonly number[]> {
    const { executable, log } = this.#deps;
    try {
      const { ended } = await executable.call("stop", { instance }, { dir: instance.dir });
      await rm(dir, { recursive: true, force: true });
      return ended;
    } catch (error) {
      log.error("an instance could not be stopped", { dir, reason: errorText(error) });
      return [];
    }
  }

  /** @throws AppError sandbox_not_found, sandbox_unavailable */
  async #running(sandboxId: string): Promise<SandboxRecord> {
    const record = await readSandbox(this.#folder(sandboxId));
    if (record === undefined)
      throw await lostRecordError(sandboxId, this.#folder(sandboxId), SANDBOX_RECORD);
    if (toSandbox(record) === undefined) {
      throw new AppError("sandbox_not_found", `sandbox ${sandboxId} is not running`);
    }
    this.#assertOwn(sandboxId, record);
    return record;
  }

  /**
   * Explains why the sandbox belongs to another executable. Undefined when it belongs to this one.
   */
  #explainForeign(record: SandboxRecord | undefined): string | undefined {
    const { runtime } = this.#deps;
    if (record?.runtime === undefined || record.runtime === runtime) return undefined;
    return `it was started by the executable ${record.runtime}, and this one is ${runtime}`;
  }

  /**
   * Another executable would report that the sandbox never ran.
   * @throws AppError sandbox_unavailable
   */
  #assertOwn(sandboxId: string, record: SandboxRecord | undefined): void {
    const why = this.#explainForeign(record);
    if (why !== undefined) throw unavailable(sandboxId, why);
  }

  /**
   * The sandbox keeps running, even when this fails.
   * @throws AppError sandbox_not_found, snapshot_failed
   */
  snapshot(
    input: Parameters<RuntimeDriver["snapshotSandbox"]>[0],
    until: AbortSignal,
  ): Promise<DriverSnapshot> {
    const { sandboxId, snapshotId, dir } = input;
    const { executable, clock, runtime } = this.#deps;
    return this.#withLock(sandboxId, until, async (signal) => {
      const began = clock.monotonic();
      const record = await this.#running(sandboxId);
      const origin = record.origins[record.generation] as BackingSnapshot;
      const own = this.#folder(sandboxId);
      const instance = toInstance(sandboxId, own);
      const work = workFolder(dir);
      const target = join(work, "snapshot");
      await rm(work, { recursive: true, force: true });
      await makeFolders(target, 0o700);
      await writeSandbox(own, { ...record, busy: true });
      try {
        const options = { signal, dir: instance.dir, onLine: this.#logLines(sandboxId) };
        const request = { instance, snapshot: { dir: target }, live: true };
        const response = await executable.call("snapshot", request, options);
        await writeSandbox(own, record);
        const { template_id: templateId, rootfs_path, versions } = origin;
        const { files, description } = response;
        const about = { runtime, rootfs_path, description, versions, files };
        const bytes = await publishSnapshot(target, dir, about);
        const timings = {
          pause_ms: 0,
          live_ms: 0,
          ...response.timings,
          total_ms: Math.round(clock.monotonic() - began),
        };
        return { templateId, snapshotId, driver: "exec", dir, versions, bytes, timings };
      } catch (error) {
        await this.#recover(record, until);
        const what = `sandbox ${sandboxId} could not be snapshotted`;
        throw translateError(error, "snapshot_failed", what);
      } finally {
        await rm(work, { recursive: true, force: true });
      }
    });
  }

  /**
   * On failure the sandbox keeps running unchanged.
   * @throws AppError sandbox_not_found, restore_failed
   */
  rollback(input: RollbackInput, until: AbortSignal): Promise<DriverSandbox> {
    const { sandboxId, snapshot, guest } = input;
    const { executable, clock } = this.#deps;
    return this.#withLock(sandboxId, until, async (signal) => {
      const began = clock.monotonic();
      const record = await this.#running(sandboxId);
      const what = `sandbox ${sandboxId} could not be rolled back`;
      const from = await this.#snapshot(snapshot, what);
      const own = this.#folder(sandboxId);
      const instance = toInstance(sandboxId, own);
      const generation = record.generation + 1;
      const origins = { ...record.origins, [generation]: toBackingSnapshot(snapshot, from) };
      const between: SandboxRecord = { ...record, origins, busy: true };
      await writeSandbox(own, between);
      const request = {
        instance,
        generation,
        snapshot: toSnapshotRequest(snapshot.dir, from),
        rootfs_path: from.rootfs_path,
        guest: toGuestRequest(guest),
        ports: record.ports ?? {},
      };
      const options = { signal, dir: instance.dir, onLine: this.#logLines(sandboxId) };
      let after: SandboxRecord;
      try {
        const response = await executable.call("rollback", request, options);
        after = runningAs(between, { ...response.instance, generation });
      } catch (error) {
        const found = await this.#recover(between, until);
        // The call may have failed only after the rollback was complete.
        if (found?.generation !== generation) {
          throw translateError(error, "restore_failed", what);
        }
        after = found;
      }
      const running_ms = roundTiming(clock.monotonic() - began);
      const rolled = { ...after, timings: { running_ms } };
      await this.#keep(rolled);
      return toSandbox(rolled) as DriverSandbox;
    });
  }

  /** @throws AppError sandbox_not_found, sandbox_unavailable */
  setNetwork(sandboxId: string, guest: GuestSpec, until: AbortSignal): Promise<void> {
    return this.#withLock(sandboxId, until, async (signal) => {
      if (await this.#isFrozen(await this.#running(sandboxId)))
        throw unavailable(sandboxId, FROZEN_NOTE);
      const instance = toInstance(sandboxId, this.#folder(sandboxId));
      const options = { signal, dir: instance.dir, onLine: this.#logLines(sandboxId) };
      const request = { instance, guest: toGuestRequest(guest) };
      try {
        await this.#deps.executable.call("network", request, options);
      } catch (error) {
        const what = `the network rules of sandbox ${sandboxId} could not be changed`;
        throw translateError(error, "sandbox_unavailable", what);
      }
    });
  }

  /** See `RuntimeDriver.setFrozen`. */
  setFrozen(sandboxId: string, isFrozen: boolean, until: AbortSignal): Promise<void> {
    return this.#withLock(sandboxId, until, async () => {
      const [record, dir] = [await this.#running(sandboxId), this.#folder(sandboxId)];
      if (!isFrozen) return this.#frozen.thaw(dir, record.pid);
      if (!(await this.#isFrozen(record))) {
        // Another process may have got the pid of an instance that has ended.
        const { instances } = await this.#deps.executable.call("list", {
          instances: [toInstance(sandboxId, dir)],
        });
        if (!instances.some(({ id, pid }) => id === sandboxId && pid === record.pid))
          throw unavailable(sandboxId, "its process has ended");
      }
      await this.#frozen.freeze(dir, record.pid);
    });
  }

  #isFrozen = ({ sandbox_id, pid }: SandboxRecord): Promise<boolean> =>
    this.#frozen.has(this.#folder(sandbox_id), pid);

  /**
   * Called after a call failed or was interrupted. The executable repairs the instance and reports
   * its current generation. While the daemon shuts down this is skipped: the next start does it.
   * @returns undefined when the sandbox is no longer running; the unchanged record when its state
   *   could not be determined
   */
  async #recover(record: SandboxRecord, until?: AbortSignal): Promise<SandboxRecord | undefined> {
    if (isAppError(until?.reason, "daemon_draining")) return record;
    const { executable, log } = this.#deps;
    const { sandbox_id: sandboxId } = record;
    const own = this.#folder(sandboxId);
    const instance = toInstance(sandboxId, own);
    try {
      const response = await executable.call("recover", { instance }, { dir: instance.dir });
      const isKnown = record.origins[response.instance?.generation ?? 0] !== undefined;
      const found =
        response.instance !== null && isKnown
          ? runningAs(record, response.instance)
          : { ...record, busy: false };
      await this.#keep(found);
      return response.instance === null ? undefined : found;
    } catch (error) {
      const fields = { sandbox_id: sandboxId, reason: errorText(error) };
      log.error("a sandbox could not be repaired", fields);
      return record;
    }
  }

  /**
   * Writes what the executable has done. That has happened even if the disk fails now: the record
   * then stays busy, and the next `list` queries again.
   */
  async #keep(record: SandboxRecord): Promise<void> {
    const { sandbox_id } = record;
    await writeSandbox(this.#folder(sandbox_id), record).catch((error: unknown) => {
      const fields = { sandbox_id, reason: errorText(error) };
      this.#deps.log.warn("a sandbox's record is not written yet", fields);
    });
  }

  /** Records of all sandboxes on disk that were started, whether or not they are still running. */
  async #records(): Promise<SandboxRecord[]> {
    const { sandboxesDir } = this.#deps;
    const found: SandboxRecord[] = [];
    for (const name of await foldersIn(sandboxesDir)) {
      if (this.#starting.has(name)) continue;
      const record = await readSandbox(join(sandboxesDir, name));
      if (record?.sandbox_id === name && toSandbox(record) !== undefined) found.push(record);
    }
    return found;
  }

  async instances(): Promise<Instance[]> {
    const all = await this.#records();
    const records = all.filter((record) => this.#explainForeign(record) === undefined);
    return records.map(({ sandbox_id: id }) => toInstance(id, this.#folder(id)));
  }

  /** @throws AppError driver_failed when the executable does not report the running instances */
  async list(): Promise<readonly DriverSandbox[]> {
    const requested = new Map<string, SandboxRecord>();
    const running: SandboxRecord[] = [];
    const unusable: DriverSandbox[] = [];
    for (const record of await this.#records()) {
      const note = (await this.#isFrozen(record)) ? FROZEN_NOTE : this.#explainForeign(record);
      const sandbox = toSandbox(record);
      if (note !== undefined && sandbox !== undefined) unusable.push({ ...sandbox, note });
      else if (this.#lock.isBusy(record.sandbox_id)) running.push(record);
      // A call was interrupted by a crash. If the instance cannot be repaired, it counts as
      // running.
      else if (record.busy) running.push((await this.#recover(record)) ?? record);
      else requested.set(record.sandbox_id, record);
    }
    const unread = await this.#unread();
    const ids = [...requested.keys(), ...unread];
    if (ids.length > 0) {
      const onFailure = (id: string, note: string) => {
        const record = requested.get(id);
        unusable.push({
          ...((record && toSandbox(record)) ?? withoutRecord(id, SANDBOX_RECORD)),
          note,
        });
      };
      for (const { id, ...instance } of await this.#listRunning(ids, onFailure)) {
        const record = requested.get(id);
        if (unread.includes(id)) unusable.push(toUnreadSandbox(id, instance));
        if (record?.origins[instance.generation] === undefined) continue;
        running.push({ ...runningAs(record, instance), timings: record.timings });
      }
    }
    return [...running.flatMap((record) => toSandbox(record) ?? []), ...unusable];
  }

  /**
   * An executable may fail over the damaged files of one instance, which must not hide the others.
   * @throws AppError driver_failed when it fails without any instance, too
   */
  async #listRunning(ids: readonly string[], onFailure: (id: string, note: string) => void) {
    const list = async (some: readonly string[]) => {
      const instances = some.map((id) => toInstance(id, this.#folder(id)));
      return (await this.#deps.executable.call("list", { instances })).instances;
    };
    try {
      return await list(ids);
    } catch {
      await list([]);
    }
    const found = [];
    for (const id of ids) {
      try {
        found.push(...(await list([id])));
      } catch (error) {
        onFailure(id, `its state is unknown: ${errorText(error)}`);
      }
    }
    return found;
  }

  /** Ids of sandboxes whose record is unreadable. Their instances may still be running. */
  async #unread(): Promise<string[]> {
    const { sandboxesDir } = this.#deps;
    const found: string[] = [];
    for (const name of await foldersIn(sandboxesDir)) {
      if (this.#starting.has(name) || (await readSandbox(this.#folder(name))) !== undefined) {
        continue;
      }
      if ((await findDriver(this.#folder(name)).catch(() => undefined)) === "exec")
        found.push(name);
    }
    return found;
  }

  async ended(): Promise<readonly DriverSandbox[]> {
    const running = new Set((await this.list()).map(({ sandboxId }) => sandboxId));
    const all = [
      ...(await this.#records()).flatMap((record) => toSandbox(record) ?? []),
      ...(await this.#unread()).map((id) => withoutRecord(id, SANDBOX_RECORD)),
    ];
    return all.filter(({ sandboxId }) => !running.has(sandboxId));
  }

  /**
   * @throws AppError driver_failed when the instance may still be running; its folder is then kept
   */
  async remove(sandboxId: string): Promise<void> {
    const { sandboxesDir, executable } = this.#deps;
    const dir = findSandboxFolder(sandboxesDir, sandboxId);
    if (dir === undefined) return;
    await this.#lock.interrupt(sandboxId, beingDeleted(sandboxId));
    if (!(await exists(dir))) return;
    const record = await readSandbox(dir);
    this.#assertOwn(sandboxId, record);
    await this.#frozen.thaw(dir, record?.pid);
    const instance = toInstance(sandboxId, dir);
    await executable.call("stop", { instance }, { dir: instance.dir });
    await removeDurably(dir);
  }

  /** Stops instances in folders that belong to no sandbox, and removes those folders. */
  async reap(known: ReadonlySet<string>): Promise<readonly number[]> {
    const { sandboxesDir } = this.#deps;
    const ended: number[] = [];
    for (const name of await foldersIn(sandboxesDir)) {
      if (known.has(name) || this.#starting.has(name)) continue;
      const dir = this.#folder(name);
      const record = await readSandbox(dir);
      const isUnstarted = record !== undefined && record.ports === undefined;
      if (!isUnstarted && !(await isLeftover(dir, "exec"))) continue;
      ended.push(...(await this.#end(toInstance(basename(dir), dir), dir)));
    }
    return ended;
  }
}

const toUnreadSandbox = (
  sandboxId: string,
  { ports, pid }: Pick<InstanceResponse, "ports" | "pid">,
): DriverSandbox => ({
  ...withoutRecord(sandboxId, SANDBOX_RECORD),
  ports,
  ...(pid === undefined ? {} : { pid }),
});

const toBackingSnapshot = (
  { templateId, snapshotId }: DriverSnapshot,
  record: SnapshotRecord,
): BackingSnapshot => ({
  template_id: templateId,
  ...(snapshotId === undefined ? {} : { snapshot_id: snapshotId }),
  rootfs_path: record.rootfs_path,
  versions: record.versions,
});
