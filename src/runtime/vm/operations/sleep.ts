/**
 * Puts sandboxes to sleep. On disk a sleeping sandbox is a paused one. In addition this process
 * keeps the connection to its agent and listens on its host ports, so that any use can wake it.
 */
import { AppError, type DriverSleep, type GuestActivity } from "../../../domain/index.ts";
import type { AgentConnection } from "../../agent/agent-connection.ts";
import { isPaused, readVmRecord } from "../folders/vm-folder.ts";
import type { PortMap } from "../hypervisor.ts";
import type { LiveSandbox, Supervisor } from "../supervision/supervisor.ts";
import { isRunnable, readCpuMs } from "../process-state.ts";
import { HeldPorts } from "./held-ports.ts";
import { pauseGuest, pauseSandbox } from "./pause.ts";
import type { Resume } from "./resume.ts";

interface Sleeper {
  readonly ports: PortMap;
  readonly listeners: HeldPorts;
  /** Aborts at the sandbox's first use, which cancels a save that is still under way. */
  readonly used: AbortController;
}

/** After a forced sleep the node wakes the guest by itself, and open streams wait without a limit. */
const ignoreUse = (): void => undefined;

export class SleepingSandboxes implements DriverSleep {
  readonly #vms: Supervisor;
  readonly #sleepers = new Map<string, Sleeper>();
  readonly #adopting = new Set<string>();
  #wake: (sandboxId: string) => Promise<void> = () => Promise.resolve();

  constructor(vms: Supervisor) {
    this.#vms = vms;
    vms.onRemove = (sandboxId) => this.forget(sandboxId);
  }

  onDemand(wake: (sandboxId: string) => Promise<void>): void {
    this.#wake = wake;
  }

  async readActivities(sandboxIds: readonly string[]): Promise<Map<string, GuestActivity>> {
    const found = new Map<string, GuestActivity>();
    const read = async (sandboxId: string) => {
      const activity = await this.#readActivity(sandboxId).catch(() => undefined);
      if (activity !== undefined) found.set(sandboxId, activity);
    };
    await Promise.all(sandboxIds.map(read));
    return found;
  }

  async readPortsUnusedMs(sandboxId: string): Promise<number> {
    const { own, adopted } = this.#vms.running.get(sandboxId) ?? {};
    return (own ?? adopted)?.readPortsUnusedMs() ?? Infinity;
  }

  async #readActivity(sandboxId: string): Promise<GuestActivity | undefined> {
    const { running, agents, caches } = this.#vms;
    const { pid, own, adopted } = running.get(sandboxId) ?? {};
    const vm = own ?? adopted;
    const connection = await agents.findReady(sandboxId);
    if (pid === undefined || vm === undefined || connection === undefined) return undefined;
    const [cpuMs, traffic, hasConnections] = await Promise.all([
      readCpuMs(pid),
      vm.traffic(),
      vm.hasConnections().catch(() => undefined),
    ]);
    if (cpuMs === undefined || hasConnections === undefined) return undefined;
    const networkBytes = (traffic?.sentBytes ?? 0) + (traffic?.receivedBytes ?? 0);
    return {
      unusedMs: connection.unusedMs,
      hasConnections,
      networkBytes,
      cpuMs: caches.toOwnCpuMs(vm, cpuMs),
    };
  }

  async excuseSilence(sandboxId: string): Promise<void> {
    this.#vms.agents.excuseSilence(sandboxId);
  }

  async begin(
    sandboxId: string,
    { signal, thaw, hurry }: Parameters<DriverSleep["begin"]>[1],
  ): Promise<boolean> {
    const isForced = thaw !== undefined;
    // On an overloaded host a busy guest gets as little processor time as an idle one.
    if (!isForced && (await isRunnable(this.#vms.running.get(sandboxId)?.pid))) return false;
    const used = new AbortController();
    try {
      const either = isForced ? signal : AbortSignal.any([signal, used.signal]);
      await pauseSandbox(this.#vms, sandboxId, { signal: either, thaw }, (live) => {
        const suspend = () => void live.vm.suspend().catch(() => undefined);
        hurry?.addEventListener("abort", suspend);
        return this.#save(live, used, isForced).finally(() =>
          hurry?.removeEventListener("abort", suspend),
        );
      });
      return true;
    } catch (error) {
      this.forget(sandboxId);
      if (!isForced && used.signal.aborted) return false;
      throw error;
    }
  }

  /** @param isForced the guest is suspended already, and is saved even if it is in use */
  #save(live: LiveSandbox, used: AbortController, isForced: boolean): Promise<void> {
    const { vm, record, log } = live;
    const { agents } = this.#vms;
    const { sandboxId, ports } = record.sandbox;
    const { listeners } = this.#add(sandboxId, ports, used);
    const refuse = (): never => {
      used.abort();
      throw new AppError("sandbox_unavailable", `sandbox ${sandboxId} is in use`);
    };
    const hold = async () => {
      const connection = await agents.findReady(sandboxId);
      if (isForced) await connection?.holdForSleep(ignoreUse, { evenInUse: true });
      else if (connection === undefined || !(await this.#hold(sandboxId, connection, used)))
        refuse();
      return async () => {
        connection?.release();
        listeners.close();
        await vm.addPorts(ports).catch((err: unknown) => {
          log.warn("a sandbox has lost a host port", { sandbox_id: sandboxId, err });
        });
      };
    };
    // The ports are taken only while the guest is suspended. After a crash, the next daemon finds
    // it suspended, and gives the VM its ports back.
    const takePorts = async () => {
      for (const [guestPort, address] of Object.entries(ports)) {
        await vm.removePorts({ [guestPort]: address });
        await listeners.open({ [guestPort]: address });
      }
      // The VM has accepted connections until now, and they would end with it.
      if (!isForced && (await vm.hasConnections())) refuse();
    };
    return pauseGuest(live, hold, { beforeCommit: takePorts, isSuspended: isForced });
  }

  /**
   * This is separate from `#save`, because a listener created there would keep the ended VM's
   * object in memory during the whole sleep.
   */
  #hold(sandboxId: string, connection: AgentConnection, used: AbortController): Promise<boolean> {
    // Closing the connection fails the requests that wait for the guest.
    const fail = (error: Error) => connection.close(error);
    return connection.holdForSleep(() => void this.#use(sandboxId, used).catch(fail));
  }

  #add(sandboxId: string, ports: PortMap, used = new AbortController()): Sleeper {
    const listeners = new HeldPorts(async () => {
      await this.#use(sandboxId, used);
      return (await readVmRecord(this.#vms.running.folder(sandboxId)))?.sandbox.ports ?? {};
    });
    const sleeper = { ports, listeners, used };
    this.#sleepers.set(sandboxId, sleeper);
    return sleeper;
  }

  #use(sandboxId: string, used: AbortController): Promise<void> {
    used.abort();
    return this.#wake(sandboxId);
  }

  adopt: DriverSleep["adopt"] = ({ sandboxId, ports }) =>
    this.#listen(sandboxId, this.#sleepers.get(sandboxId) ?? this.#add(sandboxId, ports));

  /** Like `adopt` with the recorded ports, for those of the sandboxes that are still asleep. */
  async adoptAll(sandboxIds: readonly string[]): Promise<void> {
    const { running, closing } = this.#vms;
    const adopt = async (sandboxId: string): Promise<void> => {
      const dir = running.folder(sandboxId);
      const record = (await isPaused(dir)) ? await readVmRecord(dir) : undefined;
      if (this.#adopting.delete(sandboxId) && record !== undefined)
        await this.adopt(record.sandbox);
    };
    for (const id of sandboxIds) this.#adopting.add(id);
    await Promise.all(
      sandboxIds.map((id) => running.withFolderLock(id, closing.signal, () => adopt(id))),
    );
  }

  async #listen(sandboxId: string, { listeners, ports }: Sleeper): Promise<void> {
    await listeners.open(ports).catch((err: unknown) => {
      const what = "a host port of a sleeping sandbox is taken; the sandbox gets another one";
      this.#vms.deps.log.warn(what, { sandbox_id: sandboxId, err });
    });
  }

  async end(sandboxId: string): Promise<void> {
    this.forget(sandboxId);
    await this.#vms.agents.close(sandboxId);
  }

  /** Resumes a paused or sleeping sandbox. If that fails, a sleeping sandbox stays asleep. */
  async resume<T>(sandboxId: string, resume: (wake?: Resume["wake"]) => Promise<T>): Promise<T> {
    const sleeper = this.#sleepers.get(sandboxId);
    if (sleeper === undefined) return resume();
    try {
      const resumed = await resume({ freePorts: () => sleeper.listeners.close() });
      this.forget(sandboxId);
      return resumed;
    } catch (error) {
      if (this.#sleepers.has(sandboxId)) await this.#listen(sandboxId, sleeper);
      throw error;
    }
  }

  /** Frees the host ports of a sandbox that no longer sleeps. */
  forget(sandboxId: string): void {
    this.#sleepers.get(sandboxId)?.listeners.close();
    this.#sleepers.delete(sandboxId);
    this.#adopting.delete(sandboxId);
  }

  close(): void {
    for (const sandboxId of this.#sleepers.keys()) this.forget(sandboxId);
  }
}
