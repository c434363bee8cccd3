/**
 * The sandboxes in a folder. Each has a subfolder with a record, and a process. Operations on the
 * same sandbox run one at a time. A sandbox exists as long as its process lives, even if that does
 * not respond.
 */
import { rename, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import PQueue from "p-queue";
import {
  AppError,
  KeyedLock,
  type Clock,
  type DriverSandbox,
  type Log,
} from "../../../../domain/index.ts";
import { mapInBatches } from "../folders/batches.ts";
import { RecordCache } from "../folders/record-cache.ts";
import { findDriver, foldersIn, withoutRecord } from "../folders/sandbox-folders.ts";
import {
  isPaused,
  readVmRecord,
  tidyPaused,
  VM_RECORD,
  type BackingSnapshot,
  type SwapFolders,
  type VmRecord,
} from "../folders/vm-folder.ts";
import type { FoundVm, Hypervisor, OwnVm, Vm } from "../hypervisor.ts";
import { endProcess, isAlive, isAliveSync } from "../process-id.ts";
import { checkHealth, checkIntervalMs, RESPONSE_MS, type Health } from "./health.ts";

/** Maximum number of concurrent checks, each of which needs a socket and descriptors. */
const MAX_CHECKS = 32;
/** `list` waits no longer than this for responses. The checks continue. */
const LIST_MS = 3_000;
/**
 * Prefixes of the folders in which a rollback restores the new VM, and to which it moves the old
 * one.
 */
const NEXT = ".next-";
const GONE = ".gone-";

interface Running {
  readonly pid: number;
  /** Absent when another daemon started the sandbox. */
  readonly own?: OwnVm;
  /** The connection to the VM of such a sandbox, which is kept open to notice its exit. */
  readonly adopted?: Vm;
}

export interface RunningDeps {
  readonly hypervisor: Hypervisor;
  readonly sandboxesDir: string;
  readonly clock: Clock;
  readonly log: Log;
  /** Called for each sandbox that another daemon has started, when its VM responds. */
  readonly onAdopted: (sandboxId: string, process: VmRecord["process"], vm: Vm) => void;
}

interface Check extends Health {
  readonly at: number;
}

/** When the record is unreadable, only the process and the id are known. */
type Living = Pick<VmRecord, "process" | "sandbox"> & { readonly record?: VmRecord };

/** Handles for controlling a running sandbox. */
export interface Control {
  readonly record: VmRecord;
  readonly vm: Vm;
  /** The host's end of the agent's port. Absent when another daemon started the sandbox. */
  readonly agent: Duplex | undefined;
  /** Aborts with the caller's signal, and when the operation is interrupted. */
  readonly signal: AbortSignal;
}

export class RunningSandboxes {
  readonly #hypervisor: Hypervisor;
  readonly #noResponse: string;
  readonly #dir: string;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #running = new Map<string, Running>();
  readonly #lock = new KeyedLock();
  /** Result of the latest check of each sandbox. */
  readonly #checks = new Map<string, Check>();
  readonly #checking = new Map<string, Promise<void>>();
  readonly #adopting = new Map<string, Promise<Vm>>();
  readonly #checkQueue = new PQueue({ concurrency: MAX_CHECKS });
  /**
   * Sandboxes seen running since the last operation on them. If one of these is paused, that was
   * done on purpose.
   */
  readonly #settledIds = new Set<string>();
  /** Sandboxes whose folder is being swapped at this moment. */
  readonly #switching = new Map<string, DriverSandbox>();
  /**
   * Sandboxes that were found paused, until they get a process or are removed. A node may have
   * thousands, whose records are not read again at each list.
   */
  readonly #paused = new Map<string, DriverSandbox>();
  readonly #records = new RecordCache();
  readonly #onAdopted: RunningDeps["onAdopted"];
  #settled: Promise<void> | undefined;

  constructor({ hypervisor, sandboxesDir, clock, log, onAdopted }: RunningDeps) {
    this.#hypervisor = hypervisor;
    this.#dir = sandboxesDir;
    this.#clock = clock;
    this.#log = log;
    this.#onAdopted = onAdopted;
    this.#noResponse = `its ${hypervisor.label} does not respond`;
  }

  folder = (sandboxId: string): string => join(this.#dir, sandboxId);

  swapFolders(sandboxId: string): SwapFolders {
    const own = this.folder(sandboxId);
    const next = join(this.#dir, `${NEXT}${sandboxId}`);
    return { own, next, gone: join(this.#dir, `${GONE}${sandboxId}`) };
  }

  /** Ids of the sandboxes that this process has started or found. */
  known = (): string[] => [...this.#running.keys()];
  /** Whether an operation on the sandbox is under way. */
  isBusy = (sandboxId: string): boolean => this.#lock.isBusy(sandboxId);
  get = (sandboxId: string): Running | undefined => this.#running.get(sandboxId);

  set(sandboxId: string, own: OwnVm): void {
    this.#paused.delete(sandboxId);
    this.#running.set(sandboxId, { pid: own.process.id.pid, own });
    this.#recordCheck(sandboxId, { note: undefined });
    // Forces a new check at the next list.
    own.onSuspend(() => this.#checks.delete(sandboxId));
  }

  delete(sandboxId: string): void {
    this.#paused.delete(sandboxId);
    this.#running.get(sandboxId)?.adopted?.close();
    this.#running.delete(sandboxId);
    this.#checks.delete(sandboxId);
    this.#settledIds.delete(sandboxId);
  }

  /** @throws Error when it cannot be determined which processes are alive */
  async list(): Promise<readonly DriverSandbox[]> {
    const living = await this.#living();
    for (const { sandbox, process, record } of living) {
      const { sandboxId } = sandbox;
      if (record === undefined) continue;
      this.#running.set(sandboxId, { ...this.#running.get(sandboxId), pid: process.pid });
    }
    await this.#checkAll(living);
    const found = living.map(({ sandbox, process }) => {
      const note =
        sandbox.note ?? this.#hypervisor.diskNote?.(process.pid) ?? this.#note(sandbox.sandboxId);
      return note === undefined ? sandbox : { ...sandbox, note };
    });
    return [...found, ...this.#switching.values()];
  }

  /** Sandboxes without a process that are not paused. */
  ended(): Promise<readonly DriverSandbox[]> {
    const { format } = this.#hypervisor;
    return this.#withoutProcess(
      async (dir) => !(await isPaused(dir)) && (await findDriver(dir)) === format.driver,
    );
  }

  async paused(): Promise<readonly DriverSandbox[]> {
    const found = await this.#withoutProcess(isPaused, (sandbox) => {
      const { sandboxId: id, hasLostRecord } = sandbox;
      const isSettled = !this.#lock.isBusy(id) && !this.#running.has(id);
      if (isSettled && hasLostRecord !== true) this.#paused.set(id, sandbox);
    });
    const ids = new Set(found.map(({ sandboxId }) => sandboxId));
    for (const id of this.#paused.keys()) if (!ids.has(id)) this.#paused.delete(id);
    return found;
  }

  async #withoutProcess(
    isWanted: (dir: string) => Promise<boolean>,
    onFound?: (sandbox: DriverSandbox) => void,
  ): Promise<readonly DriverSandbox[]> {
    const living = new Set((await this.#living()).map(({ sandbox }) => sandbox.sandboxId));
    const found: DriverSandbox[] = [];
    const names = (await foldersIn(this.#dir)).filter(
      (name) => !name.startsWith(".") && !living.has(name),
    );
    const wanted = await mapInBatches(names, (name) => isWanted(this.folder(name)));
    for (const name of names.filter((_, at) => wanted[at])) {
      const { pid: _ended, ...sandbox } =
        this.#paused.get(name) ??
        (await this.#readRecord(name))?.sandbox ??
        withoutRecord(name, VM_RECORD);
      onFound?.(sandbox);
      found.push(sandbox);
    }
    return found;
  }

  async #readRecord(name: string): Promise<VmRecord | undefined> {
    const record = await readVmRecord(this.folder(name));
    return record?.sandbox.sandboxId === name ? record : undefined;
  }

  /** Ids of running, paused and ended sandboxes, without waiting for responses. */
  async ids(): Promise<readonly string[]> {
    const there = [
      ...(await this.#living()).map(({ sandbox }) => sandbox),
      ...(await this.paused()),
      ...(await this.ended()),
    ];
    return there.map(({ sandboxId }) => sandboxId);
  }

  /** @param only the one sandbox to look at */
  async #living(only?: string): Promise<Living[]> {
    this.#settled ??= this.#settle();
    await this.#settled;
    const found: Living[] = [];
    let vms: readonly FoundVm[] | undefined;
    const all = only === undefined ? [...(await foldersIn(this.#dir)), ...this.known()] : [only];
    const mayLive = (name: string) =>
      !name.startsWith(".") && !this.#switching.has(name) && !this.#paused.has(name);
    const names = [...new Set(all)].filter(mayLive);
    const records =
      only === undefined
        ? await this.#records.readAll(names.map(this.folder))
        : await Promise.all(names.map((name) => readVmRecord(this.folder(name))));
    for (const [at, name] of names.entries()) {
      if (!mayLive(name)) continue;
      const record = records[at];
      if (record?.sandbox.sandboxId === name) {
        if (isAliveSync(record.process)) found.push({ ...record, record });
        continue;
      }
      vms ??= await this.#hypervisor.find([this.#dir]);
      const vm = vms.find(({ dir }) => dir === this.folder(name));
      if (vm === undefined) continue;
      found.push({
        process: vm.id,
        sandbox: { ...withoutRecord(name, VM_RECORD), pid: vm.id.pid },
      });
    }
    return found;
  }

  #note(sandboxId: string): string | undefined {
    const check = this.#checks.get(sandboxId);
    if (check !== undefined) return check.note;
    if (!this.#checking.has(sandboxId)) return undefined;
    return `its ${this.#hypervisor.label} has not responded yet`;
  }

  #recordCheck(sandboxId: string, health: Health): void {
    this.#checks.set(sandboxId, { ...health, at: this.#clock.monotonic() });
    if (health.note === undefined) this.#settledIds.add(sandboxId);
  }

  /**
   * Postpones the next check of a sandbox whose guest has responded. A sandbox with a known
   * problem or a reported suspension is still checked at the next list.
   */
  confirmRunning(sandboxId: string): void {
    const last = this.#checks.get(sandboxId);
    if (last !== undefined && last.note === undefined) {
      this.#checks.set(sandboxId, { ...last, at: this.#clock.monotonic() });
    }
  }

  async #checkAll(living: readonly Living[]): Promise<void> {
    const now = this.#clock.monotonic();
    const intervalMs = checkIntervalMs(living.length);
    for (const { record } of living) {
      if (record === undefined) continue;
      const { sandboxId } = record.sandbox;
      const last = this.#checks.get(sandboxId);
      const isFresh = last?.note === undefined && now - (last?.at ?? -Infinity) < intervalMs;
      // An operation may have paused the sandbox on purpose.
      if (isFresh || this.#lock.isBusy(sandboxId) || this.#checking.has(sandboxId)) continue;
      const checking = this.#checkQueue
        .add(() => this.#check(record))
        .finally(() => this.#checking.delete(sandboxId));
      this.#checking.set(sandboxId, checking);
    }
    const enough = new AbortController();
    const late = this.#clock.sleep(LIST_MS, { signal: enough.signal }).catch(() => undefined);
    await Promise.race([Promise.all(this.#checking.values()), late]);
    enough.abort();
  }

  async #check(record: VmRecord): Promise<void> {
    const { sandboxId } = record.sandbox;
    const before = this.#checks.get(sandboxId)?.note;
    let health: Health;
    try {
      health = await this.withVm(sandboxId, (vm) => this.#health(record, vm));
    } catch (error) {
      // The sandbox may have been stopped while this check waited for its turn.
      if (!(await isAlive(record.process).catch(() => true))) return;
      health = { note: this.#noResponse };
      if (before !== this.#noResponse) {
        const what = `a sandbox's ${this.#hypervisor.label} does not respond`;
        this.#log.warn(what, { sandbox_id: sandboxId, err: error });
      }
    }
    this.#recordCheck(sandboxId, health);
  }

  async #health({ sandbox }: VmRecord, vm: Vm): Promise<Health> {
    const { sandboxId, ports } = sandbox;
    const mayBeInterrupted = !this.#settledIds.has(sandboxId);
    const health = await checkHealth(vm, this.#hypervisor.label, { ports, mayBeInterrupted });
    const { repaired } = health;
    if (repaired !== undefined) {
      this.#log.warn("a paused sandbox was resumed", { sandbox_id: sandboxId, why: repaired });
    }
    return health;
  }

  /** Uses this process's connection to the VM, or attaches to the VM and stays connected. */
  async withVm<T>(sandboxId: string, use: (vm: Vm) => Promise<T>): Promise<T> {
    const { own, adopted } = this.#running.get(sandboxId) ?? {};
    if (own !== undefined) return use(own);
    if (adopted?.closed.aborted === false) return use(adopted);
    return use(await this.#adopt(sandboxId));
  }

  /** A VM serves one connection at a time, so simultaneous callers share it. */
  #adopt(sandboxId: string): Promise<Vm> {
    const known = this.#adopting.get(sandboxId);
    if (known !== undefined) return known;
    const open = async (): Promise<Vm> => {
      const folder = this.folder(sandboxId);
      const record = await readVmRecord(folder);
      if (record === undefined) throw new Error(`its record ${VM_RECORD} cannot be read`);
      const signal = AbortSignal.timeout(RESPONSE_MS);
      const vm = await this.#hypervisor.attach({ id: record.process, dir: folder }, signal);
      this.#running.set(sandboxId, { pid: record.process.pid, adopted: vm });
      vm.onSuspend(() => this.#checks.delete(sandboxId));
      this.#onAdopted(sandboxId, record.process, vm);
      return vm;
    };
    const opening = open().finally(() => this.#adopting.delete(sandboxId));
    this.#adopting.set(sandboxId, opening);
    return opening;
  }

  /**
   * Called before the sandbox's folder is replaced. Until the returned function is called, `list`
   * reports the given sandbox.
   */
  switching(sandbox: DriverSandbox): () => void {
    this.#paused.delete(sandbox.sandboxId);
    this.#switching.set(sandbox.sandboxId, sandbox);
    return () => this.#switching.delete(sandbox.sandboxId);
  }

  /**
   * Runs an operation on a sandbox after all earlier operations have ended.
   * @throws AppError sandbox_not_found
   */
  withLock<T>(
    sandboxId: string,
    signal: AbortSignal,
    work: (control: Control) => Promise<T>,
  ): Promise<T> {
    const locked = (either: AbortSignal) => this.#withControl(sandboxId, either, work);
    return this.#lock.run(sandboxId, locked, { signal });
  }

  /**
   * Like `withLock`, for a paused sandbox.
   * @throws AppError sandbox_not_found, sandbox_unavailable
   */
  withPausedLock<T>(
    sandboxId: string,
    signal: AbortSignal,
    work: (
      record: VmRecord & { readonly origin: BackingSnapshot },
      signal: AbortSignal,
    ) => Promise<T>,
  ): Promise<T> {
    const locked = async (either: AbortSignal) => {
      await (this.#settled ??= this.#settle());
      if (!(await isPaused(this.folder(sandboxId)))) {
        throw new AppError("sandbox_not_found", `sandbox ${sandboxId} is not paused`);
      }
      const record = await this.#readRecord(sandboxId);
      if (record?.origin === undefined) {
        throw unavailable(sandboxId, `its record ${VM_RECORD} cannot be read`);
      }
      return work({ ...record, origin: record.origin }, either);
    };
    return this.#lock.run(sandboxId, locked, { signal });
  }

  /** Like `withLock`, for work that checks the sandbox's state itself. */
  withFolderLock<T>(
    sandboxId: string,
    signal: AbortSignal,
    work: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const locked = async (either: AbortSignal) => {
      await (this.#settled ??= this.#settle());
      return work(either);
    };
    return this.#lock.run(sandboxId, locked, { signal });
  }

  /** Aborts the sandbox's current operation and waits until it has ended. */
  interrupt(sandboxId: string, reason: Error): Promise<void> {
    return this.#lock.interrupt(sandboxId, reason);
  }

  async #withControl<T>(
    sandboxId: string,
    signal: AbortSignal,
    use: (control: Control) => Promise<T>,
  ): Promise<T> {
    // A check may be resuming the sandbox.
    await this.#checking.get(sandboxId);
    const found = (await this.#living(sandboxId)).find(
      ({ sandbox }) => sandbox.sandboxId === sandboxId,
    );
    if (found === undefined) {
      throw new AppError("sandbox_not_found", `sandbox ${sandboxId} is not running`);
    }
    const { record, sandbox } = found;
    if (record === undefined) throw unavailable(sandboxId, sandbox.note);
    // The hypervisor could not suspend the guest before its reads are answered.
    const waits = this.#hypervisor.diskNote?.(record.process.pid);
    if (waits !== undefined) throw unavailable(sandboxId, waits);
    const agent = this.#running.get(sandboxId)?.own?.process.agent;
    let hasResponded = false;
    try {
      return await this.withVm(sandboxId, async (vm) => {
        const { note } = await this.#health(record, vm);
        hasResponded = true;
        if (note !== undefined) throw unavailable(sandboxId, note);
        this.#settledIds.delete(sandboxId);
        return use({ record, vm, agent, signal });
      });
    } catch (error) {
      throw hasResponded ? error : unavailable(sandboxId, this.#noResponse, error);
    } finally {
      // The operation may have changed the sandbox's state, even if it failed.
      this.#checks.delete(sandboxId);
    }
  }

  /**
   * Cleans up after operations that a crash interrupted. Undoes rollbacks and resumptions if the
   * folders were not swapped yet, and completes them otherwise. A pause is complete when its state
   * is.
   */
  async #settle(): Promise<void> {
    await this.#settleSwaps();
    let all: readonly FoundVm[] | undefined;
    for (const name of await foldersIn(this.#dir)) {
      const own = this.folder(name);
      if (name.startsWith(".") || this.#lock.isBusy(name) || !(await isPaused(own))) continue;
      all ??= await this.#hypervisor.find([this.#dir]);
      const vms = all.filter(({ dir }) => dir === own);
      for (const { id } of vms) await endProcess(id, this.#clock);
      await tidyPaused(this.#hypervisor.format, own);
    }
  }

  async #settleSwaps(): Promise<void> {
    for (const name of await foldersIn(this.#dir)) {
      if (!name.startsWith(NEXT)) continue;
      const sandboxId = name.slice(NEXT.length);
      if (this.#lock.isBusy(sandboxId)) continue;
      const next = join(this.#dir, name);
      const own = this.folder(sandboxId);
      const vms = (await this.#hypervisor.find([this.#dir])).filter(({ dir }) => dir === next);
      const { gone } = this.swapFolders(sandboxId);
      // After a power cut, the sandbox is as it was before it began to resume.
      const wasPaused = vms.length === 0 && !(await isFolder(own)) && (await isPaused(gone));
      if (wasPaused) await rename(gone, own);
      const isThere = await isFolder(own);
      const record = await readVmRecord(next);
      if (!isThere && (vms.length > 0 || record?.sandbox.sandboxId === sandboxId)) {
        await rename(next, own);
        continue;
      }
      // The new VM may hold the sandbox's ports.
      for (const { id } of vms) await endProcess(id, this.#clock);
      await rm(next, { recursive: true, force: true });
    }
  }
}

const unavailable = (sandboxId: string, note = "its state is unknown", cause?: unknown): AppError =>
  new AppError("sandbox_unavailable", `sandbox ${sandboxId} cannot be used: ${note}`, {
    cause,
  });

/** @throws Error when this cannot be determined */
const isFolder = (path: string): Promise<boolean> =>
  stat(path).then(
    (found) => found.isDirectory(),
    (error: unknown) => {
      if ((error as NodeJS.ErrnoException).code === "ENOENT") return false;
      throw error;
    },
  );
