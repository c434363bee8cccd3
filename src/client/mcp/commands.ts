/** Runs an agent's commands, with bounded time and output, and remembers those in the background. */
import { AppError, type Clock, isAppError, withTimeLimit } from "../../domain/index.ts";
import type { Client } from "../api/client.ts";
import { GuestProcess } from "./guest-process.ts";
import { PendingWork } from "./pending-work.ts";
import type { ToolCall } from "./tool-call.ts";
import type { Workspace } from "./workspace.ts";

/** Decides at each command, because the agent may install bash. */
const SHELL = ["sh", "-c", 'command -v bash >/dev/null && exec bash -c "$0"; exec sh -c "$0"'];
/** The shell's codes for a program that it cannot run, or cannot find. */
const START_FAILURES = [126, 127];
const MIN_START_WAIT_MS = 300;
const MAX_START_WAIT_MS = 20_000;
const SIGNAL_WAIT_MS = 5_000;
/** Of all sandboxes. Beyond it, the oldest commands that have ended are forgotten. */
const MAX_REMEMBERED = 1_000;
const MAX_PROGRESS_BYTES = 200;

interface AgentCommand {
  readonly command: string;
  readonly working_dir?: string | undefined;
}

const reportLastLine =
  ({ report }: ToolCall) =>
  (bytes: Buffer) =>
    report(
      bytes
        .subarray(-MAX_PROGRESS_BYTES)
        .toString()
        .trim()
        .split(/[\r\n]/)
        .at(-1) ?? "",
    );

function describeOutput({ output, hasGap, failure }: GuestProcess) {
  const gap = "the connection was lost for a while, and the output of that time is missing";
  const warning = failure?.message ?? (hasGap ? gap : undefined);
  return { ...output, ...(warning !== undefined && { warning }) };
}

const describeState = (process: GuestProcess) => ({
  running: process.isFollowed && process.exitCode === undefined,
  exit_code: process.exitCode,
  ...describeOutput(process),
});

const toKey = ({ sandboxId, pid }: Pick<GuestProcess, "sandboxId" | "pid">) =>
  `${sandboxId} ${pid}`;

export class AgentCommands {
  readonly #clock: Clock;
  readonly #client: Client;
  readonly #resume: (sandboxId: string) => Promise<unknown>;
  readonly #background = new Map<string, GuestProcess>();
  /** The calls that kill their command when they are cancelled. */
  readonly #calls = new PendingWork();

  constructor(clock: Clock, client: Client, resume: (sandboxId: string) => Promise<unknown>) {
    this.#clock = clock;
    this.#client = client;
    this.#resume = resume;
  }

  /** Kills the command at its timeout, and when the call is cancelled. */
  run = (workspace: Workspace, wanted: AgentCommand & { timeout_s: number }, call: ToolCall) =>
    this.#calls.add(this.#run(workspace, wanted, call));

  /** Kills the command when the call is cancelled, because the agent does not learn its id. */
  startInBackground = (workspace: Workspace, wanted: AgentCommand, call: ToolCall) =>
    this.#calls.add(this.#startInBackground(workspace, wanted, call));

  /** The commands of cancelled calls must not continue in a sandbox that is kept. */
  async close(): Promise<void> {
    await this.#calls.settled();
    for (const process of this.#background.values()) process.leave();
  }

  async readOutput(sandboxId: string, pid: number, waitS: number, call: ToolCall) {
    const process = await this.#find(sandboxId, pid);
    process.onOutput = reportLastLine(call);
    await this.#wait(process, waitS * 1_000, call.signal);
    // A lost connection does not mean that the process has ended.
    return describeState(await this.#find(sandboxId, pid));
  }

  async stop(sandboxId: string, pid: number, signal: NodeJS.Signals) {
    const process = await this.#find(sandboxId, pid);
    if (process.isFollowed) {
      await this.#signal(process, signal);
      // The signal has not reached other process groups, such as that of `timeout`.
      if (process.exitCode !== undefined) await process.killLeftovers();
    }
    return describeState(await this.#find(sandboxId, pid));
  }

  /** Call this before a fork. The returned function follows the commands in one of the copies. */
  prepareCopies(sandboxId: string): (copyId: string) => Promise<unknown> {
    const saved = [...this.#background.values()]
      .filter((guestProcess) => guestProcess.sandboxId === sandboxId)
      .map((guestProcess) => guestProcess.copyTo(sandboxId));
    return (copyId) => {
      const copies = saved.map((guestProcess) => guestProcess.copyTo(copyId));
      for (const copy of copies) this.#remember(copy);
      return Promise.allSettled(copies.map((copy) => copy.attach()));
    };
  }

  release(sandboxId: string): void {
    for (const [key, process] of this.#background) {
      if (process.sandboxId === sandboxId && this.#background.delete(key)) process.leave();
    }
  }

  async #run(workspace: Workspace, wanted: AgentCommand & { timeout_s: number }, call: ToolCall) {
    const process = await this.#start(workspace, wanted, call);
    process.onOutput = reportLastLine(call);
    await this.#wait(process, wanted.timeout_s * 1_000, call.signal);
    if (process.failure !== undefined) {
      call.attach({ type: "text", text: `The output so far: ${JSON.stringify(process.output)}` });
      throw process.failure;
    }
    const isKilled = process.exitCode === undefined && (await this.#kill(process));
    const timeout = isKilled && { timed_out: true };
    return { exit_code: process.exitCode, ...timeout, ...describeOutput(process) };
  }

  async #startInBackground(workspace: Workspace, wanted: AgentCommand, call: ToolCall) {
    const process = await this.#start(workspace, wanted, call);
    this.#remember(process);
    // Only the shell learns that a program is missing. A second shell measures how long that takes.
    const began = this.#clock.monotonic();
    const measuring = this.#start(workspace, { ...wanted, command: "/dev/null" }, call);
    const measured = measuring.then(({ ended }) => ended).catch(() => undefined);
    const ended = Promise.race([process.ended, measured]);
    await this.#wait({ ended }, MAX_START_WAIT_MS, call.signal);
    const waitMs = Math.max(MIN_START_WAIT_MS, this.#clock.monotonic() - began);
    await this.#wait(process, waitMs, call.signal);
    if (call.signal.aborted && process.isFollowed) await this.#kill(process);
    const started = !START_FAILURES.includes(process.exitCode ?? 0);
    return { started, process_id: process.pid, ...describeState(process) };
  }

  async #start(workspace: Workspace, { command, working_dir }: AgentCommand, call: ToolCall) {
    const folder = await workspace.findWorkingDir(working_dir);
    call.signal.throwIfAborted();
    return new GuestProcess(this.#clock, this.#client, workspace.id).start(
      [...SHELL, command],
      folder,
    );
  }

  #remember(process: GuestProcess): void {
    this.#background.get(toKey(process))?.leave();
    this.#background.set(toKey(process), process);
    for (const [key, { isFollowed }] of this.#background) {
      if (this.#background.size <= MAX_REMEMBERED) break;
      if (!isFollowed) this.#background.delete(key);
    }
  }

  /** Also finds the running commands of earlier servers. @throws AppError not_found */
  async #find(sandboxId: string, pid: number): Promise<GuestProcess> {
    const known = this.#background.get(toKey({ sandboxId, pid }));
    const process = known ?? new GuestProcess(this.#clock, this.#client, sandboxId, pid);
    await process.attach().catch((error: unknown) => {
      if (!isAppError(error, "not_found")) throw error;
      // A known one has ended while nobody followed it.
      if (known !== undefined) return;
      const text = `process_id ${pid} names neither a running command nor one that this server has started with background`;
      throw new AppError("not_found", text);
    });
    if (known === undefined) this.#remember(process);
    return process;
  }

  /** Returns false if the process has ended by itself. */
  async #kill(process: GuestProcess): Promise<boolean> {
    try {
      // The time may have passed while this server was suspended.
      await this.#resume(process.sandboxId);
      if (process.exitCode !== undefined) return false;
      await this.#signal(process, "SIGKILL");
      return true;
    } finally {
      process.leave();
    }
  }

  async #signal(process: GuestProcess, name: NodeJS.Signals): Promise<void> {
    await process.signal(name);
    await this.#wait(process, SIGNAL_WAIT_MS);
  }

  /** Resolves at the process's end, after the time, or at the signal. */
  async #wait(
    { ended }: Pick<GuestProcess, "ended">,
    ms: number,
    signal?: AbortSignal,
  ): Promise<void> {
    await withTimeLimit(ended, { clock: this.#clock, ms, signal }).catch((error: unknown) => {
      if (signal?.aborted !== true) throw error;
    });
  }
}
