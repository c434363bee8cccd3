/**
 * Makes guests return their cold cache of files, all the time and before saves. Only /proc is read
 * for an idle guest, so that neither the guest nor its VM is woken.
 */
import {
  CacheHistory,
  MIN_RECLAIM_BYTES,
  cachePeriodMs,
  isIdleCpuUse,
  slicesInTurns,
  type Clock,
  type DriverCaches,
  type Log,
} from "../../../domain/index.ts";
import type { WorkQueue } from "../../../system/work/work-queue.ts";
import type { WorkQueues } from "../../../system/work/work-queues.ts";
import type { AgentConnection } from "../../agent/agent-connection.ts";
import {
  dropGuestCache,
  flushGuestCache,
  readGuestCache,
  reclaimGuestCache,
} from "../../agent/guest-caches.ts";
import { readVmRecord } from "../folders/vm-folder.ts";
import type { AgentConnections } from "../guests/agent-connections.ts";
import { findKernelNote } from "../guests/kernel-note.ts";
import type { Vm } from "../hypervisor.ts";
import { readProcessUse, type ProcessUse } from "../process-state.ts";
import type { RunningSandboxes } from "./running.ts";

const CHECKS_PER_TURN = 100;
/** Lengthens the period on a large node, so that the checks take about 1 % of a processor. */
const PERIOD_MS_PER_GUEST = 4;
/** A reclaim begins no further step after this time, whatever its guest reports. */
const RECLAIM_MS = 10_000;

export interface CacheWatchDeps {
  readonly running: RunningSandboxes;
  readonly agents: AgentConnections;
  readonly clock: Clock;
  readonly log: Log;
  readonly queues: WorkQueues;
  /** Guests lose their cache only by `drop`. */
  readonly keepsCaches?: boolean | undefined;
}

interface Watched {
  readonly id: string;
  readonly pid: number;
  readonly vm: Vm;
  readonly history: CacheHistory;
  hasBalloon?: boolean;
  checked: { readonly at: number; readonly cpuMs: number };
  workedAt: number;
  /** The process's memory when its transfers were last counted. Undefined if a count is due. */
  countedAtBytes: number | undefined;
  /** Processor time that the guest has used during the host's requests. */
  excusedCpuMs: number;
  /** The present requests, and the processor time before them. */
  work?: { readonly done: Promise<unknown>; readonly cpuMs: number } | undefined;
}

type Work<T> = (connection: AgentConnection) => Promise<T>;

export class CacheWatch implements DriverCaches {
  readonly #deps: CacheWatchDeps;
  readonly #watched = new WeakMap<Vm, Watched>();
  readonly #queue: WorkQueue;
  #pressure = 0;

  constructor(deps: CacheWatchDeps) {
    this.#deps = deps;
    this.#queue = deps.queues.start({ name: "guest-caches", run: () => this.#checkAll() });
  }

  /** Call this when a sandbox has a new VM. */
  schedule(guestCount = 0): void {
    if (this.#deps.keepsCaches === true) return;
    this.#queue.addAfter(Math.max(cachePeriodMs(this.#pressure), guestCount * PERIOD_MS_PER_GUEST));
  }

  setPressure(pressure: number): void {
    const hasRisen = pressure > this.#pressure;
    this.#pressure = Math.max(0, Math.min(1, pressure));
    if (hasRisen) this.schedule(this.#deps.running.known().length);
  }

  async drop(sandboxId: string): Promise<number> {
    const guest = this.#find(sandboxId);
    if (guest === undefined) return 0;
    const freed = await this.#run(guest, async (connection) => {
      await flushGuestCache(connection);
      const before = await readGuestCache(connection);
      if (before === undefined) return 0;
      await dropGuestCache(connection);
      guest.history.noteReclaim(Infinity);
      return before.totalBytes - ((await readGuestCache(connection)) ?? before).totalBytes;
    });
    return Math.max(0, freed ?? 0);
  }

  /** Never fails: the save is only larger then. @param runsOn as in `findBytesBeforeSave` */
  async reclaimForSave(sandboxId: string, runsOn: boolean, signal: AbortSignal): Promise<void> {
    const { clock, keepsCaches = false } = this.#deps;
    const guest = this.#find(sandboxId);
    if (guest === undefined || keepsCaches) return;
    const findBytes = () => guest.history.findBytesBeforeSave(clock.monotonic(), runsOn);
    await this.#run(guest, async (connection) => {
      if (await this.#read(guest, connection, findBytes() > 0))
        await this.#reclaim(guest, connection, findBytes(), () => !signal.aborted);
    });
  }

  /** Subtracts the time of reclaims, which must not keep a guest from sleeping. */
  toOwnCpuMs(vm: Vm, cpuMs: number): number {
    const { work, excusedCpuMs = 0 } = this.#watched.get(vm) ?? {};
    return (work?.cpuMs ?? cpuMs) - excusedCpuMs;
  }

  close(): void {
    void this.#queue.stop();
  }

  #find(id: string): Watched | undefined {
    const { running, clock } = this.#deps;
    const [vm, pid] = [running.connectedVm(id), running.get(id)?.pid];
    if (vm === undefined || pid === undefined || running.health.isKeptSuspended(id))
      return undefined;
    const at = clock.monotonic();
    const guest = this.#watched.get(vm) ?? {
      id,
      pid,
      vm,
      history: new CacheHistory(),
      checked: { at, cpuMs: 0 },
      workedAt: at,
      countedAtBytes: undefined,
      excusedCpuMs: 0,
    };
    this.#watched.set(vm, guest);
    return guest.hasBalloon === false ? undefined : guest;
  }

  async #checkAll(): Promise<void> {
    const { running, clock } = this.#deps;
    const ids = running.known();
    for await (const some of slicesInTurns(clock, ids, CHECKS_PER_TURN)) {
      for (const id of some) {
        const guest = this.#find(id);
        if (guest === undefined || guest.work !== undefined || running.isBusy(id)) continue;
        const use = readProcessUse(guest.pid);
        // A guest that is slow to respond must not delay the others.
        if (use !== undefined && (this.#hasWorked(guest, use) || this.#isDue(guest)))
          void this.#run(guest, (connection) => this.#examine(guest, connection, use));
      }
    }
    if (ids.length > 0) this.schedule(ids.length);
  }

  #hasWorked(guest: Watched, use: ProcessUse): boolean {
    const { checked: last, countedAtBytes = -Infinity } = guest;
    const [at, cpuMs] = [this.#deps.clock.monotonic(), this.toOwnCpuMs(guest.vm, use.cpuMs)];
    guest.checked = { at, cpuMs };
    if (!isIdleCpuUse(cpuMs - last.cpuMs, at - last.at)) guest.workedAt = at;
    return (
      guest.workedAt === at || Math.abs(use.residentBytes - countedAtBytes) >= MIN_RECLAIM_BYTES
    );
  }

  #findColdBytes = ({ history }: Watched): number =>
    history.findColdBytes(this.#deps.clock.monotonic(), this.#pressure);

  #isAllDue = ({ history, checked, workedAt }: Watched): boolean =>
    history.isAllDue(checked.at - workedAt, this.#pressure);

  #isDue = (guest: Watched): boolean => this.#findColdBytes(guest) > 0 || this.#isAllDue(guest);

  async #examine(guest: Watched, connection: AgentConnection, use: ProcessUse): Promise<void> {
    const isFree = () => !this.#deps.running.isBusy(guest.id);
    // With KVM, a short command takes less processor time than `hasWorked` notices.
    guest.workedAt = Math.max(guest.workedAt, guest.checked.at - connection.unusedMs);
    guest.countedAtBytes = use.residentBytes;
    if (!(await this.#read(guest, connection, this.#isDue(guest))) || !isFree()) return;
    if (!this.#isAllDue(guest))
      return this.#reclaim(guest, connection, this.#findColdBytes(guest), isFree);
    await dropGuestCache(connection);
    guest.history.noteReclaim(Infinity);
  }

  /** Reads the guest's cache if it is due or may have grown. @returns whether there is a reading */
  async #read(guest: Watched, connection: AgentConnection, isDue: boolean): Promise<boolean> {
    // The files of clients' folders and of shared volumes pass through the agent.
    const transferredBytes = (await guest.vm.countDriveBytes()) + connection.transferredBytes;
    if (!isDue && !guest.history.mayHaveGrown(transferredBytes)) return false;
    // A guest that is frozen for lack of memory cannot be asked for its note at the save.
    const [reading] = await Promise.all([
      readGuestCache(connection),
      findKernelNote(guest.vm, connection),
    ]);
    if (reading === undefined) guest.countedAtBytes = undefined;
    else guest.history.noteReading(this.#deps.clock.monotonic(), reading, transferredBytes);
    return reading !== undefined;
  }

  async #reclaim(guest: Watched, connection: AgentConnection, due: number, mayGoOn: () => boolean) {
    if (due === 0) return;
    const { clock, log } = this.#deps;
    const until = clock.monotonic() + RECLAIM_MS;
    const isInTime = () => mayGoOn() && clock.monotonic() < until;
    const bytes = due - (await reclaimGuestCache(connection, due, isInTime));
    guest.history.noteReclaim(bytes);
    log.debug("a guest was asked for its cold cache", { sandbox_id: guest.id, bytes });
  }

  /** Runs one piece of work at a time, so that no amount is reclaimed twice. */
  async #run<T>(guest: Watched, work: Work<T>): Promise<T | undefined> {
    while (guest.work !== undefined) await guest.work.done;
    const cpuMs = readProcessUse(guest.pid)?.cpuMs ?? 0;
    const done = this.#tryWork(guest, work).finally(() => {
      guest.excusedCpuMs += (readProcessUse(guest.pid)?.cpuMs ?? cpuMs) - cpuMs;
      guest.work = undefined;
    });
    guest.work = { done, cpuMs };
    return done;
  }

  async #tryWork<T>(guest: Watched, work: Work<T>): Promise<T | undefined> {
    const { running, agents, log } = this.#deps;
    try {
      if (guest.hasBalloon === undefined) {
        const record = await readVmRecord(running.folder(guest.id));
        if (record !== undefined) guest.hasBalloon = record.origin.hasBalloon === true;
      }
      const connection = await agents.findReady(guest.id);
      const isSameVm = running.connectedVm(guest.id) === guest.vm;
      if (connection !== undefined && guest.hasBalloon === true && isSameVm)
        return await work(connection);
    } catch (err) {
      // A guest that does not respond is reported by its sandbox's note.
      log.debug("a guest's cache could not be reclaimed", { sandbox_id: guest.id, err });
    }
    return undefined;
  }
}
