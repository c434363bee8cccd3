/**
 * The connections to the VMs of running sandboxes, and the lock that orders the operations on each
 * sandbox. A sandbox runs as long as its process lives, even if that does not respond.
 */
import type { Duplex } from "node:stream";
import {
  AppError,
  findFileProblem,
  KeyedLock,
  toErrorCode,
  type DriverSandbox,
} from "../../../domain/index.ts";
import type { OwnerDeps } from "../folders/recovery.ts";
import { unavailable } from "../folders/sandbox-folders.ts";
import { SandboxIndex } from "../folders/sandbox-index.ts";
import { requireVmRecord, type VmRecord } from "../folders/vm-folder.ts";
import type { Hypervisor, OwnVm, Vm } from "../hypervisor.ts";
import { HealthChecks, OPERATION_RESPONSE_MS, RESPONSE_MS } from "./health.ts";

interface Running {
  readonly pid: number;
  /** Absent when another daemon started the sandbox. */
  readonly own?: OwnVm;
  /** The connection to the VM of such a sandbox, which is kept open to notice its exit. */
  readonly adopted?: Vm;
}

export interface RunningDeps extends OwnerDeps {
  /** Called for each sandbox that another daemon has started, when its VM responds. */
  readonly onAdopted: (sandboxId: string, process: VmRecord["process"], vm: Vm) => void;
}

/** Handles for controlling a running sandbox. */
export interface Control {
  readonly record: VmRecord;
  readonly vm: Vm;
  /** The host's end of the agent's port. Absent when another daemon started the sandbox. */
  readonly agent: Duplex | undefined;
  /** Aborts with the caller's signal, and when the operation is interrupted. */
  readonly signal: AbortSignal;
}

/** Lets a stopped process continue. An operation with this gets the guest suspended. */
export type Thaw = () => Promise<void>;

export class RunningSandboxes {
  readonly folders: SandboxIndex;
  readonly health: HealthChecks;
  readonly #hypervisor: Hypervisor;
  readonly #running = new Map<string, Running>();
  readonly #lock = new KeyedLock();
  readonly #adopting = new Map<string, Promise<Vm>>();
  /** For each list that is reading the folders: the sandboxes that were deleted meanwhile. */
  readonly #deletedDuringLists = new Set<Set<string>>();
  readonly #onAdopted: RunningDeps["onAdopted"];
  readonly #owns: RunningDeps["owns"];

  constructor(deps: RunningDeps) {
    this.#hypervisor = deps.hypervisor;
    this.#onAdopted = deps.onAdopted;
    this.#owns = deps.owns;
    this.folders = new SandboxIndex(deps, this);
    this.health = new HealthChecks(deps, this);
  }

  folder = (sandboxId: string): string => this.folders.path(sandboxId);

  /** Ids of the sandboxes that this process has started or found. */
  known = (): string[] => [...this.#running.keys()];
  /** Whether an operation on the sandbox is under way. */
  isBusy = (sandboxId: string): boolean => this.#lock.isBusy(sandboxId);
  get = (sandboxId: string): Running | undefined => this.#running.get(sandboxId);

  /** Describes what the sandbox's VM waits for. Undefined while its reads are answered. */
  diskNote = (sandboxId: string): string | undefined => {
    const pid = this.#running.get(sandboxId)?.pid;
    return pid === undefined ? undefined : this.#hypervisor.diskNote?.(pid);
  };

  /** This process's connection to the VM, which may be closed. Opens none. */
  connectedVm(sandboxId: string): Vm | undefined {
    const { own, adopted } = this.#running.get(sandboxId) ?? {};
    return own ?? adopted;
  }

  set(sandboxId: string, own: OwnVm): void {
    this.folders.forget(sandboxId);
    this.#running.set(sandboxId, { pid: own.process.id.pid, own });
    this.health.record(sandboxId, { note: undefined });
    own.onSuspend(() => this.health.expire(sandboxId));
  }

  delete(sandboxId: string): void {
    this.folders.forget(sandboxId);
    this.#running.get(sandboxId)?.adopted?.close();
    this.#running.delete(sandboxId);
    for (const deleted of this.#deletedDuringLists) deleted.add(sandboxId);
    this.health.forget(sandboxId);
  }

  /**
   * @param only the one sandbox to look at
   * @throws Error when it cannot be determined which processes are alive
   */
  async list(only?: string): Promise<readonly DriverSandbox[]> {
    const deleted = new Set<string>();
    this.#deletedDuringLists.add(deleted);
    const living = await this.folders
      .living(only)
      .finally(() => this.#deletedDuringLists.delete(deleted));
    for (const { sandbox, process, record } of living) {
      const { sandboxId } = sandbox;
      // An entry that outlived its sandbox would keep a new sandbox from taking the id.
      if (record === undefined || deleted.has(sandboxId)) continue;
      this.#running.set(sandboxId, { ...this.#running.get(sandboxId), pid: process.pid });
    }
    await this.health.checkAll(living);
    const found = living.map(({ sandbox, process }) => {
      const note =
        sandbox.note ??
        this.#hypervisor.diskNote?.(process.pid) ??
        this.health.note(sandbox.sandboxId);
      return note === undefined ? sandbox : { ...sandbox, note };
    });
    const switching = this.folders.listSwitching();
    return [...found, ...switching.filter(({ sandboxId }) => sandboxId === (only ?? sandboxId))];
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
      // The recovery may end this VM, whose exit must not count as the sandbox's.
      await this.folders.recover();
      const folder = this.folder(sandboxId);
      const record = await requireVmRecord(sandboxId, folder);
      if (!this.#owns(sandboxId)) throw unavailable(sandboxId, "it is being started");
      const signal = AbortSignal.timeout(RESPONSE_MS);
      const found = { id: record.process, dir: folder, subnet: record.origin.subnet };
      const vm = await this.#hypervisor.attach(found, signal);
      vm.assignTo(sandboxId);
      this.#running.set(sandboxId, { pid: record.process.pid, adopted: vm });
      vm.onSuspend(() => this.health.expire(sandboxId));
      this.#onAdopted(sandboxId, record.process, vm);
      return vm;
    };
    const opening = open().finally(() => this.#adopting.delete(sandboxId));
    this.#adopting.set(sandboxId, opening);
    return opening;
  }

  /**
   * Runs an operation on a sandbox after all earlier operations have ended.
   * @throws AppError sandbox_not_found
   */
  withLock<T>(
    sandboxId: string,
    signal: AbortSignal,
    work: (control: Control) => Promise<T>,
    thaw?: Thaw,
  ): Promise<T> {
    const locked = (either: AbortSignal) => this.withControl(sandboxId, either, work, thaw);
    return this.withFolderLock(sandboxId, signal, locked);
  }

  /** Like `withLock`, for work that checks the sandbox's state itself. */
  withFolderLock<T>(
    sandboxId: string,
    signal: AbortSignal,
    work: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const locked = async (either: AbortSignal) => {
      await this.folders.recover();
      return work(either);
    };
    return this.#lock.run(sandboxId, locked, { signal }).catch((error: unknown) => {
      const problem = toErrorCode(error) === "internal" ? findFileProblem(error) : undefined;
      throw problem === undefined ? error : unavailable(sandboxId, problem, error);
    });
  }

  /** Aborts the sandbox's current operation and waits until it has ended. */
  interrupt(sandboxId: string, reason: Error): Promise<void> {
    return this.#lock.interrupt(sandboxId, reason);
  }

  /** The second half of `withLock`, for a caller that holds the lock. */
  async withControl<T>(
    sandboxId: string,
    signal: AbortSignal,
    use: (control: Control) => Promise<T>,
    thaw?: Thaw,
  ): Promise<T> {
    // A check may be resuming the sandbox.
    await this.health.pending(sandboxId);
    const [found] = await this.folders.living(sandboxId);
    if (found === undefined) {
      throw new AppError("sandbox_not_found", `sandbox ${sandboxId} is not running`);
    }
    const { record, sandbox } = found;
    if (record === undefined) throw unavailable(sandboxId, sandbox.note);
    // The hypervisor cannot suspend a guest while its reads from the disk server are pending.
    const waits = this.#hypervisor.diskNote?.(record.process.pid);
    if (waits !== undefined) throw unavailable(sandboxId, waits);
    const agent = this.#running.get(sandboxId)?.own?.process.agent;
    let hasResponded = false;
    try {
      return await this.withVm(sandboxId, async (vm) => {
        const { note } = thaw ? {} : await this.health.examine(record, vm, OPERATION_RESPONSE_MS);
        hasResponded = true;
        if (note !== undefined) throw unavailable(sandboxId, note);
        this.health.beginOperation(sandboxId);
        // The order waits in the control channel, so it is the first thing that the process does.
        if (thaw) await Promise.all([vm.suspend(), thaw()]);
        return use({ record, vm, agent, signal });
      });
    } catch (error) {
      throw hasResponded
        ? error
        : unavailable(sandboxId, this.health.describeSilence(error), error);
    } finally {
      // The operation may have changed the sandbox's state, even if it failed.
      this.health.expire(sandboxId);
    }
  }
}
