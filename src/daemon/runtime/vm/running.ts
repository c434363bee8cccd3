/**
 * The sandboxes in a folder. Each has a subfolder with a record, and a process. Operations on the
 * same sandbox run one at a time. A sandbox exists as long as its process lives, even if that does
 * not answer.
 */
import { rename, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import PQueue from "p-queue";
import { AppError, type Clock, type DriverSandbox, type Log } from "../../../domain/index.ts";
import { isAlive } from "./process-id.ts";
import { foldersIn } from "./sandbox-folders.ts";
import { VM_FILES } from "../qemu/command.ts";
import { ANSWER_MS, lookAt, type Condition } from "./health.ts";
import type { Machine } from "../qemu/machine.ts";
import { isPaused, tidyPaused } from "../qemu/paused-folder.ts";
import { Qmp } from "../qemu/qmp.ts";
import { hasWritten, readVmRecord, type Origin, type VmRecord } from "./vm-folder.ts";
import { endProcess, findVms } from "../qemu/vm-process.ts";

/**
 * A sandbox that was running at the last check is checked again after this time, others at each
 * list.
 */
const LOOK_AGAIN_MS = 15_000;
/** Maximum number of concurrent checks, each of which needs a socket and descriptors. */
const LOOKS = 32;
/** `list` waits no longer than this for answers. The checks continue. */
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
  readonly machine?: Machine;
  /** The control channel to such a sandbox, which is kept open to hear of its end. */
  readonly adopted?: Qmp;
}

type OnAdopted = (sandboxId: string, process: VmRecord["process"], qmp: Qmp) => void;

interface Look extends Condition {
  readonly at: number;
}

/** When the record is unreadable, only the process and the id are known. */
type Living = Pick<VmRecord, "process" | "sandbox"> & { readonly record?: VmRecord };

const withoutRecord = (sandboxId: string): DriverSandbox => ({
  sandboxId,
  templateId: "",
  ports: {},
  timings: {},
  hasLostRecord: true,
  note: `its record ${VM_FILES.record} cannot be read`,
});

/** Handles for controlling a running sandbox. */
export interface Control {
  readonly record: VmRecord;
  readonly qmp: Qmp;
  /** The host's end of the agent's port. Absent when another daemon started the sandbox. */
  readonly agent: Duplex | undefined;
}

interface Busy {
  readonly abort: AbortController;
  readonly done: Promise<unknown>;
}

export class RunningSandboxes {
  readonly #dir: string;
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #running = new Map<string, Running>();
  readonly #busy = new Map<string, Busy>();
  /** Result of the latest check of each sandbox. */
  readonly #looks = new Map<string, Look>();
  readonly #looking = new Map<string, Promise<void>>();
  readonly #adopting = new Map<string, Promise<Qmp>>();
  readonly #asking = new PQueue({ concurrency: LOOKS });
  /**
   * Sandboxes seen running since the last operation on them. If one of these is paused, that was
   * done on purpose.
   */
  readonly #settledIds = new Set<string>();
  /** Sandboxes whose folder is being swapped at this moment. */
  readonly #switching = new Map<string, DriverSandbox>();
  readonly #onAdopted: OnAdopted;
  #settled: Promise<void> | undefined;

  /** @param onAdopted called for each sandbox that another daemon has started, when it answers */
  constructor(dir: string, clock: Clock, log: Log, onAdopted: OnAdopted = () => undefined) {
    this.#dir = dir;
    this.#clock = clock;
    this.#log = log;
    this.#onAdopted = onAdopted;
  }

  folder = (sandboxId: string): string => join(this.#dir, sandboxId);
  /** The sandbox's own folder, the one in which a rollback restores, and the one for the old VM. */
  foldersOf(sandboxId: string) {
    const own = this.folder(sandboxId);
    const next = join(this.#dir, `${NEXT}${sandboxId}`);
    return { own, next, gone: join(this.#dir, `${GONE}${sandboxId}`) };
  }

  /** Ids of the sandboxes that this process has started or found. */
  known = (): string[] => [...this.#running.keys()];
  get = (sandboxId: string): Running | undefined => this.#running.get(sandboxId);

  set(sandboxId: string, machine: Machine): void {
    this.#running.set(sandboxId, { pid: machine.process.id.pid, machine });
    this.#keepLook(sandboxId, { note: undefined });
    machine.qmp.onEvent(({ event }) => {
      // Forces a new check at the next list.
      if (event === "STOP") this.#looks.delete(sandboxId);
    });
  }

  delete(sandboxId: string): void {
    this.#running.get(sandboxId)?.adopted?.close();
    this.#running.delete(sandboxId);
    this.#looks.delete(sandboxId);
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
    await this.#lookAtAll(living);
    const found = living.map(({ sandbox }) => {
      const note = sandbox.note ?? this.#noteOf(sandbox.sandboxId);
      return note === undefined ? sandbox : { ...sandbox, note };
    });
    return [...found, ...this.#switching.values()];
  }

  /** Sandboxes without a process whose disk contains data written by a guest. */
  ended(): Promise<readonly DriverSandbox[]> {
    return this.#lifeless(async (dir) => !(await isPaused(dir)) && hasWritten(dir));
  }

  paused(): Promise<readonly DriverSandbox[]> {
    return this.#lifeless(isPaused);
  }

  async #lifeless(isWanted: (dir: string) => Promise<boolean>): Promise<readonly DriverSandbox[]> {
    const living = new Set((await this.#living()).map(({ sandbox }) => sandbox.sandboxId));
    const found: DriverSandbox[] = [];
    for (const name of await foldersIn(this.#dir)) {
      if (name.startsWith(".") || living.has(name) || !(await isWanted(this.folder(name)))) {
        continue;
      }
      const { pid: _ended, ...sandbox } = (await this.#recordOf(name))?.sandbox ?? {
        ...withoutRecord(name),
      };
      found.push(sandbox);
    }
    return found;
  }

  async #recordOf(name: string): Promise<VmRecord | undefined> {
    const record = await readVmRecord(this.folder(name));
    return record?.sandbox.sandboxId === name ? record : undefined;
  }

  /** Ids of running, paused and ended sandboxes, without waiting for answers. */
  async ids(): Promise<readonly string[]> {
    const there = [
      ...(await this.#living()).map(({ sandbox }) => sandbox),
      ...(await this.paused()),
      ...(await this.ended()),
    ];
    return there.map(({ sandboxId }) => sandboxId);
  }

  async #living(): Promise<Living[]> {
    this.#settled ??= this.#settle();
    await this.#settled;
    const found: Living[] = [];
    let vms: Awaited<ReturnType<typeof findVms>> | undefined;
    for (const name of new Set([...(await foldersIn(this.#dir)), ...this.#running.keys()])) {
      if (name.startsWith(".") || this.#switching.has(name)) continue;
      const record = await readVmRecord(this.folder(name));
      if (record?.sandbox.sandboxId === name) {
        if (await isAlive(record.process)) found.push({ ...record, record });
        continue;
      }
      vms ??= await findVms([this.#dir]);
      const vm = vms.find(({ dir }) => dir === this.folder(name));
      if (vm === undefined) continue;
      found.push({ process: vm.id, sandbox: { ...withoutRecord(name), pid: vm.id.pid } });
    }
    return found;
  }

  #noteOf(sandboxId: string): string | undefined {
    const look = this.#looks.get(sandboxId);
    if (look !== undefined) return look.note;
    return this.#looking.has(sandboxId) ? "its QEMU has not answered yet" : undefined;
  }

  #keepLook(sandboxId: string, condition: Condition): void {
    this.#looks.set(sandboxId, { ...condition, at: this.#clock.monotonic() });
    if (condition.note === undefined) this.#settledIds.add(sandboxId);
  }

  async #lookAtAll(living: readonly Living[]): Promise<void> {
    const now = this.#clock.monotonic();
    for (const { record } of living) {
      if (record === undefined) continue;
      const { sandboxId } = record.sandbox;
      const last = this.#looks.get(sandboxId);
      const isFresh = last?.note === undefined && now - (last?.at ?? -Infinity) < LOOK_AGAIN_MS;
      // An operation may have paused the sandbox on purpose.
      if (isFresh || this.#busy.has(sandboxId) || this.#looking.has(sandboxId)) continue;
      const looking = this.#asking
        .add(() => this.#look(record))
        .finally(() => this.#looking.delete(sandboxId));
      this.#looking.set(sandboxId, looking);
    }
    const enough = new AbortController();
    const late = this.#clock.sleep(LIST_MS, { signal: enough.signal }).catch(() => undefined);
    await Promise.race([Promise.all(this.#looking.values()), late]);
    enough.abort();
  }

  async #look(record: VmRecord): Promise<void> {
    const { sandboxId } = record.sandbox;
    const before = this.#looks.get(sandboxId)?.note;
    let condition: Condition;
    try {
      condition = await this.withQmp(sandboxId, (qmp) => this.#condition(record, qmp));
    } catch (error) {
      // The sandbox may have been stopped while this look waited for its turn.
      if (!(await isAlive(record.process).catch(() => true))) return;
      condition = { note: NO_ANSWER };
      if (before !== NO_ANSWER) {
        this.#log.warn("a sandbox's QEMU does not answer", { sandbox_id: sandboxId, err: error });
      }
    }
    this.#keepLook(sandboxId, condition);
  }

  async #condition({ sandbox }: VmRecord, qmp: Qmp): Promise<Condition> {
    const { sandboxId, ports } = sandbox;
    const condition = await lookAt(qmp, ports, !this.#settledIds.has(sandboxId));
    const { mended } = condition;
    if (mended !== undefined) {
      this.#log.warn("a paused sandbox was resumed", { sandbox_id: sandboxId, why: mended });
    }
    return condition;
  }

  /** Uses this process's control channel, or opens one, which stays open if QEMU answers. */
  async withQmp<T>(sandboxId: string, use: (qmp: Qmp) => Promise<T>): Promise<T> {
    const { machine, adopted } = this.#running.get(sandboxId) ?? {};
    if (machine !== undefined) return use(machine.qmp);
    if (adopted?.closed.aborted === false) return use(adopted);
    return use(await this.#adopt(sandboxId));
  }

  /** QEMU serves one client of the channel at a time, so simultaneous callers share it. */
  #adopt(sandboxId: string): Promise<Qmp> {
    const known = this.#adopting.get(sandboxId);
    if (known !== undefined) return known;
    const open = async (): Promise<Qmp> => {
      const folder = this.folder(sandboxId);
      const record = await readVmRecord(folder);
      if (record === undefined) throw new Error(`its record ${VM_FILES.record} cannot be read`);
      const signal = AbortSignal.timeout(ANSWER_MS);
      const qmp = await Qmp.open(join(folder, VM_FILES.qmp), this.#clock, { signal });
      this.#running.set(sandboxId, { pid: record.process.pid, adopted: qmp });
      qmp.onEvent(({ event }) => {
        if (event === "STOP") this.#looks.delete(sandboxId);
      });
      this.#onAdopted(sandboxId, record.process, qmp);
      return qmp;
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
    this.#switching.set(sandbox.sandboxId, sandbox);
    return () => this.#switching.delete(sandbox.sandboxId);
  }

  /**
   * Runs an operation on a sandbox after all earlier ones have ended.
   * @throws AppError sandbox_not_found
   */
  alone<T>(
    sandboxId: string,
    signal: AbortSignal,
    work: (on: Control & { readonly signal: AbortSignal }) => Promise<T>,
  ): Promise<T> {
    return this.#inTurn(sandboxId, signal, (either) =>
      this.#withControl(sandboxId, (on) => work({ ...on, signal: either })),
    );
  }

  /**
   * The same for a paused sandbox.
   * @throws AppError sandbox_not_found, sandbox_unavailable
   */
  alonePaused<T>(
    sandboxId: string,
    signal: AbortSignal,
    work: (record: VmRecord & { readonly origin: Origin }, signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    return this.#inTurn(sandboxId, signal, async (either) => {
      await (this.#settled ??= this.#settle());
      if (!(await isPaused(this.folder(sandboxId)))) {
        throw new AppError("sandbox_not_found", `sandbox ${sandboxId} is not paused`);
      }
      const record = await this.#recordOf(sandboxId);
      if (record?.origin === undefined) {
        throw unavailable(sandboxId, `its record ${VM_FILES.record} cannot be read`);
      }
      return work({ ...record, origin: record.origin }, either);
    });
  }

  async #inTurn<T>(
    sandboxId: string,
    signal: AbortSignal,
    work: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    while (this.#busy.has(sandboxId)) await this.#busy.get(sandboxId)?.done;
    const abort = new AbortController();
    const doing = work(AbortSignal.any([signal, abort.signal]));
    const done = doing.catch(() => undefined);
    this.#busy.set(sandboxId, { abort, done });
    return doing.finally(() => this.#busy.delete(sandboxId));
  }

  /** Aborts the sandbox's current operation and waits until it has ended. */
  async interrupt(sandboxId: string, reason: Error): Promise<void> {
    const busy = this.#busy.get(sandboxId);
    busy?.abort.abort(reason);
    await busy?.done;
  }

  async #withControl<T>(sandboxId: string, use: (on: Control) => Promise<T>): Promise<T> {
    // A check may be resuming the sandbox.
    await this.#looking.get(sandboxId);
    const found = (await this.#living()).find(({ sandbox }) => sandbox.sandboxId === sandboxId);
    if (found === undefined) {
      throw new AppError("sandbox_not_found", `sandbox ${sandboxId} is not running`);
    }
    const { record, sandbox } = found;
    if (record === undefined) throw unavailable(sandboxId, sandbox.note);
    const agent = this.#running.get(sandboxId)?.machine?.process.agent;
    let isAnswering = false;
    try {
      return await this.withQmp(sandboxId, async (qmp) => {
        const { note } = await this.#condition(record, qmp);
        isAnswering = true;
        if (note !== undefined) throw unavailable(sandboxId, note);
        this.#settledIds.delete(sandboxId);
        return use({ record, qmp, agent });
      });
    } catch (error) {
      throw isAnswering ? error : unavailable(sandboxId, NO_ANSWER, error);
    } finally {
      // The operation may have changed the sandbox's state, even if it failed.
      this.#looks.delete(sandboxId);
    }
  }

  /**
   * Cleans up after operations that a crash interrupted. Undoes rollbacks and resumptions if the
   * folders were not swapped yet, and completes them otherwise. A pause is complete when its state
   * is.
   */
  async #settle(): Promise<void> {
    await this.#settleSwaps();
    for (const name of await foldersIn(this.#dir)) {
      const own = this.folder(name);
      if (name.startsWith(".") || this.#busy.has(name) || !(await isPaused(own))) continue;
      const vms = (await findVms([this.#dir])).filter(({ dir }) => dir === own);
      for (const { id } of vms) await endProcess(id, this.#clock);
      await tidyPaused(own);
    }
  }

  async #settleSwaps(): Promise<void> {
    for (const name of await foldersIn(this.#dir)) {
      if (!name.startsWith(NEXT)) continue;
      const sandboxId = name.slice(NEXT.length);
      if (this.#busy.has(sandboxId)) continue;
      const next = join(this.#dir, name);
      const own = this.folder(sandboxId);
      const vms = (await findVms([this.#dir])).filter(({ dir }) => dir === next);
      const { gone } = this.foldersOf(sandboxId);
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

const NO_ANSWER = "its QEMU does not answer";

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
