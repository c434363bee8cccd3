/**
 * Finds out why sandboxes end: from what the guest's agent tells about its command, from the reason
 * that QEMU gives, and from the last messages of the guest's kernel.
 */
import type { Clock, DriverEnd } from "../../../domain/index.ts";
import { readCommandLog } from "../agent/command-log.ts";
import { mainEnd } from "../agent/agent-client.ts";
import type { End } from "../agent/guest-stream.ts";
import { bootMark, isAlive, type ProcessId } from "./process-id.ts";
import type { Linked } from "./initialization.ts";
import type { Qmp } from "../qemu/qmp.ts";
import { readVmRecord } from "./vm-folder.ts";

/** The agent's last words arrive within this time after the end of its VM. */
const LAST_WORDS_MS = 500;
/** Longest time between the close of a VM's control channel and the end of its process. */
const ENDING_MS = 5_000;
const POLL_MS = 10;
/** The part of the log that is searched for the kernel's reason. */
const LOG_BYTES = 16_384;
const OUT_OF_MEMORY =
  /^kernel: (.*(?:Out of memory: Killed process|System is deadlocked on memory).*)$/gm;
const SIGKILL = 9;
/**
 * The command is number 1 of its processes, which takes no deadly signal from the others. It ends
 * by one of these when a process switches the sandbox off or restarts it (reboot(2)).
 */
const OF_REBOOT: readonly number[] = [1, 2];
/** Exit code of a shell whose program was killed. */
const KILLED_CODE = 128 + SIGKILL;

export interface LastSigns {
  /** How the sandbox's command ended. Absent when the agent did not tell. */
  readonly main: End | undefined;
  /** The reason of QEMU's event SHUTDOWN. Absent when there was none. */
  readonly shutdown: string | undefined;
  /** The end of the log. */
  readonly log: string;
}

export function endOf({ main, shutdown, log }: LastSigns): DriverEnd {
  const detail = [...log.matchAll(OUT_OF_MEMORY)].at(-1)?.[1];
  if (main !== undefined) {
    const isKilled = main.signal === SIGKILL || main.code === KILLED_CODE;
    const how = main.signal === 0 ? { exitCode: main.code } : { signal: main.signal };
    if (isKilled && detail !== undefined) return { reason: "out_of_memory", ...how, detail };
    if (OF_REBOOT.includes(main.signal)) return { reason: "powered_off" };
    return { reason: "exited", ...how };
  }
  if (shutdown?.startsWith("guest") !== true) {
    return { reason: "killed", detail: "its VM was ended on the host" };
  }
  return detail === undefined ? { reason: "powered_off" } : { reason: "out_of_memory", detail };
}

interface Watched {
  readonly pid: number;
  shutdown: string | undefined;
  over: Promise<DriverEnd>;
}

interface Heard {
  readonly linked: Linked;
  /** Undefined when the link was lost before the command's end. */
  readonly main: Promise<End | undefined>;
}

export class SandboxEnds {
  readonly #folder: (sandboxId: string) => string;
  readonly #clock: Clock;
  readonly #watched = new Map<string, Watched>();
  readonly #heard = new Map<string, Heard>();
  /** Called when a VM has ended, whether by itself or not. */
  listener: (sandboxId: string, pid: number) => void = () => undefined;

  constructor(folder: (sandboxId: string) => string, clock: Clock) {
    this.#folder = folder;
    this.#clock = clock;
  }

  /** Observes a VM that this process has started. */
  watch(sandboxId: string, pid: number, ended: Promise<void>, qmp: Qmp): void {
    const watched = { pid, shutdown: undefined } as Watched;
    qmp.onEvent(({ event, data }) => {
      if (event === "SHUTDOWN") watched.shutdown = String(data["reason"]);
    });
    watched.over = ended.then(() => this.#conclude(sandboxId, watched));
    this.#watched.set(sandboxId, watched);
    void watched.over.then(() => {
      if (this.#watched.get(sandboxId) === watched) this.listener(sandboxId, pid);
    });
  }

  /** Observes a VM that another daemon has started, by the end of its control channel. */
  adopt(sandboxId: string, id: ProcessId, qmp: Qmp): void {
    if (this.#watched.get(sandboxId)?.pid === id.pid) return;
    const hasEnded = async (): Promise<boolean> => {
      const until = this.#clock.monotonic() + ENDING_MS;
      while (this.#clock.monotonic() < until) {
        if (!(await isAlive(id).catch(() => true))) return true;
        await this.#clock.sleep(POLL_MS);
      }
      return false;
    };
    const ended = new Promise<void>((resolve) => {
      const onClose = () =>
        void hasEnded().then((isOver) => {
          if (isOver) resolve();
          // Only the channel was closed. The next look at the sandbox opens another one.
          else if (this.#watched.get(sandboxId)?.pid === id.pid) this.#watched.delete(sandboxId);
        });
      qmp.closed.addEventListener("abort", onClose, { once: true });
    });
    this.watch(sandboxId, id.pid, ended, qmp);
  }

  /** Listens to the guest's agent for the end of the sandbox's command. */
  hear(sandboxId: string, linked: Linked): void {
    this.#heard.set(sandboxId, { linked, main: mainEnd(linked.link) });
  }

  forget(sandboxId: string): void {
    this.#watched.delete(sandboxId);
    this.#heard.delete(sandboxId);
  }

  /** Tells why a sandbox's VM has ended. Call it only for one that has no process. */
  async of(sandboxId: string): Promise<DriverEnd> {
    const watched = this.#watched.get(sandboxId);
    if (watched !== undefined) return watched.over;
    const record = await readVmRecord(this.#folder(sandboxId));
    const isLost = record?.boot !== undefined && record.boot !== (await bootMark());
    return { reason: isLost ? "node_lost" : "unknown" };
  }

  async #conclude(sandboxId: string, { shutdown }: Watched): Promise<DriverEnd> {
    const heard = this.#heard.get(sandboxId);
    let main: End | undefined;
    if (heard !== undefined) {
      const late = this.#clock.sleep(LAST_WORDS_MS).then(() => undefined);
      main = await Promise.race([heard.main, late]);
      await (await heard.linked.log.catch(() => undefined))?.close();
    }
    const { bytes } = await readCommandLog(this.#folder(sandboxId));
    const log = Buffer.from(bytes).subarray(-LOG_BYTES).toString();
    return endOf({ main, shutdown, log });
  }
}
