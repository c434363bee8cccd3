/**
 * Finds out why sandboxes exit: from what the guest's agent reports about its command, from the
 * hypervisor's shutdown event, and from the last messages of the guest's kernel.
 */
import { withTimeLimit, type Clock, type DriverExit } from "../../../domain/index.ts";
import { flushCommandLog } from "../../agent/command-log.ts";
import { readCommandLog } from "../../agent/log-files.ts";
import { awaitMainExit } from "../../agent/agent-client.ts";
import type { StreamEnd } from "../../agent/guest-stream.ts";
import {
  bootMark,
  isAlive,
  predatesInit,
  type ProcessId,
} from "../../../system/processes/process-id.ts";
import type { ConnectedAgent } from "../guests/initialization.ts";
import type { Vm } from "../hypervisor.ts";
import { readVmRecord } from "../folders/vm-folder.ts";

/** The agent's last messages arrive within this time after the exit of its VM. */
const LAST_MESSAGES_MS = 500;
/** Longest time between the close of a VM's control channel and the exit of its process. */
const EXIT_MS = 5_000;
const POLL_MS = 10;
/** The part of the log that is searched for the kernel's reason. */
const LOG_BYTES = 16_384;
const OUT_OF_MEMORY =
  /^kernel: (.*(?:[Oo]ut of memory: Killed process|System is deadlocked on memory).*)$/gm;
const SIGKILL = 9;
/**
 * The command is process 1 of its namespace, so no other process can kill it. It ends by one of
 * these signals only when a process powers the sandbox off or restarts it (reboot(2)).
 */
const REBOOT_SIGNALS: readonly number[] = [1, 2];
/** Exit code of a shell whose program was killed. */
const KILLED_CODE = 128 + SIGKILL;

export interface ExitEvidence {
  /** How the sandbox's command ended. Absent when the agent did not report it. */
  readonly main: StreamEnd | undefined;
  /** Whether the hypervisor has reported a shutdown that the guest caused. */
  readonly isGuestShutdown: boolean;
  /** The end of the log. */
  readonly log: string;
}

export function toExitStatus({ main, isGuestShutdown, log }: ExitEvidence): DriverExit {
  const detail = [...log.matchAll(OUT_OF_MEMORY)].at(-1)?.[1];
  if (main !== undefined) {
    const isKilled = main.signal === SIGKILL || main.code === KILLED_CODE;
    const how = main.signal === 0 ? { exitCode: main.code } : { signal: main.signal };
    if (isKilled && detail !== undefined) return { reason: "out_of_memory", ...how, detail };
    if (REBOOT_SIGNALS.includes(main.signal)) return { reason: "powered_off" };
    return { reason: "exited", ...how };
  }
  if (!isGuestShutdown) {
    return { reason: "killed", detail: "its VM was ended on the host" };
  }
  return detail === undefined ? { reason: "powered_off" } : { reason: "out_of_memory", detail };
}

interface Watched {
  readonly pid: number;
  isGuestShutdown: boolean;
  /** Why this daemon has ended the VM. */
  verdict?: DriverExit;
  main?: StreamEnd;
  over: Promise<DriverExit>;
}

interface Listening {
  readonly agent: ConnectedAgent;
  /** Undefined when the connection was lost before the command's exit. */
  readonly main: Promise<StreamEnd | undefined>;
}

export class SandboxExits {
  readonly #folder: (sandboxId: string) => string;
  readonly #clock: Clock;
  readonly #watched = new Map<string, Watched>();
  readonly #listening = new Map<string, Listening>();
  /** Called when a VM has ended, whether by itself or not. */
  listener: (sandboxId: string, pid: number) => void = () => undefined;

  constructor(folder: (sandboxId: string) => string, clock: Clock) {
    this.#folder = folder;
    this.#clock = clock;
  }

  /** Observes a VM that this process has started. */
  watch(sandboxId: string, pid: number, exited: Promise<void>, vm: Vm): void {
    const watched = { pid, isGuestShutdown: false } as Watched;
    vm.onShutdown((isByGuest) => (watched.isGuestShutdown = isByGuest));
    watched.over = exited.then(() => this.#conclude(sandboxId, watched));
    this.#watched.set(sandboxId, watched);
    void watched.over.then(() => {
      if (this.#watched.get(sandboxId) === watched) this.listener(sandboxId, pid);
    });
  }

  /** Observes a VM that another daemon has started, by the end of its control channel. */
  adopt(sandboxId: string, id: ProcessId, vm: Vm): void {
    if (this.#watched.get(sandboxId)?.pid === id.pid) return;
    const hasExited = async (): Promise<boolean> => {
      const until = this.#clock.monotonic() + EXIT_MS;
      while (this.#clock.monotonic() < until) {
        if (!(await isAlive(id).catch(() => true))) return true;
        await this.#clock.sleep(POLL_MS);
      }
      return false;
    };
    const exited = new Promise<void>((resolve) => {
      const onClose = () =>
        void hasExited().then((isOver) => {
          if (isOver) resolve();
          // Only the channel was closed. The next health check opens a new channel.
          else if (this.#watched.get(sandboxId)?.pid === id.pid) this.#watched.delete(sandboxId);
        });
      vm.closed.addEventListener("abort", onClose, { once: true });
    });
    this.watch(sandboxId, id.pid, exited, vm);
  }

  /** Listens to the guest's agent for the end of the sandbox's command. */
  listenTo(sandboxId: string, agent: ConnectedAgent): void {
    const watched = this.#watched.get(sandboxId);
    const main = awaitMainExit(agent.connection);
    this.#listening.set(sandboxId, { agent, main });
    // The result is stored, because a connection that replaces this one during the VM's shutdown
    // does not get it.
    void main.then((end) => {
      if (watched !== undefined && end !== undefined) watched.main = end;
    });
  }

  /** Gives the reason for an end that this daemon is about to cause. */
  announce(sandboxId: string, exit: DriverExit): void {
    const watched = this.#watched.get(sandboxId);
    if (watched !== undefined) watched.verdict = exit;
  }

  /**
   * Waits for the end of a VM whose command has exited.
   * @returns whether the guest has then powered off, before which its agent syncs all disks
   */
  async awaitPowerOff(sandboxId: string): Promise<boolean> {
    const watched = this.#watched.get(sandboxId);
    if (watched?.main === undefined) return false;
    await watched.over;
    return watched.isGuestShutdown;
  }

  forget(sandboxId: string): void {
    this.#watched.delete(sandboxId);
    this.#listening.delete(sandboxId);
  }

  /**
   * Explains why a sandbox's VM has exited, and makes its log durable, because clients are told of
   * the end next. Call it only for a sandbox that has no process.
   */
  async status(sandboxId: string): Promise<DriverExit> {
    const exit = await this.#explain(sandboxId);
    await flushCommandLog(this.#folder(sandboxId));
    return exit;
  }

  async #explain(sandboxId: string): Promise<DriverExit> {
    const watched = this.#watched.get(sandboxId);
    if (watched !== undefined) return watched.over;
    const record = await readVmRecord(this.#folder(sandboxId));
    const isLost =
      record?.boot !== undefined &&
      (record.boot !== (await bootMark()) || (await predatesInit(record.process)));
    return { reason: isLost ? "node_lost" : "unknown" };
  }

  async #conclude(sandboxId: string, watched: Watched): Promise<DriverExit> {
    const { isGuestShutdown, verdict } = watched;
    const listening = this.#listening.get(sandboxId);
    let main: StreamEnd | undefined;
    if (listening !== undefined) {
      main = await withTimeLimit(listening.main, { clock: this.#clock, ms: LAST_MESSAGES_MS });
      await (await listening.agent.log.catch(() => undefined))?.close();
    }
    const { bytes } = await readCommandLog(this.#folder(sandboxId));
    const log = Buffer.from(bytes).subarray(-LOG_BYTES).toString();
    return verdict ?? toExitStatus({ main: main ?? watched.main, isGuestShutdown, log });
  }
}
