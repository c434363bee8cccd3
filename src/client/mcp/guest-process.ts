/** Follows one process of a sandbox, and keeps its output and its exit code. */
import { AppError, type Clock } from "../../domain/index.ts";
import type { Client } from "../api/client.ts";
import { killProcess } from "../sandboxes/processes/kill.ts";
import {
  type ProcessOptions,
  type RemoteProcess,
  attachProcess,
  startProcess,
} from "../sandboxes/processes/remote-process.ts";
import { BoundedOutput } from "./bounded-output.ts";
import { signalNumber } from "../sandboxes/signal-number.ts";

export class GuestProcess {
  readonly sandboxId: string;
  pid: number;
  stdout = new BoundedOutput();
  stderr = new BoundedOutput();
  exitCode: number | undefined;
  /** Why the output has ended without an exit code. */
  failure: AppError | undefined;
  /** The connection was lost for a while, and the output of that time with it. */
  hasGap = false;
  isFollowed = false;
  /** Resolves when the process is no longer followed. */
  ended = Promise.resolve();
  onOutput: ((bytes: Buffer) => void) | undefined;
  readonly #clock: Clock;
  readonly #client: Client;
  readonly #leaving = new AbortController();
  #process: RemoteProcess | undefined;
  #attaching: Promise<void> | undefined;

  constructor(clock: Clock, client: Client, sandboxId: string, pid = 0) {
    this.#clock = clock;
    this.#client = client;
    this.sandboxId = sandboxId;
    this.pid = pid;
  }

  /** @throws AppError when the command cannot be run */
  async start(command: string[], working_dir?: string): Promise<this> {
    const request = { command, working_dir };
    this.#follow(await startProcess(this.#deps, this.sandboxId, request, this.#options));
    return this;
  }

  /** Follows a running process from now on, unless it is followed. @throws AppError not_found */
  async attach(): Promise<void> {
    if (this.isFollowed || this.exitCode !== undefined) return;
    await (this.#attaching ??= attachProcess(this.#deps, this.sandboxId, this.pid, this.#options)
      .then((process) => this.#follow(process))
      .finally(() => (this.#attaching = undefined)));
  }

  /** Returns the same process in a fork, with the output so far. It is not followed yet. */
  copyTo(sandboxId: string): GuestProcess {
    const copy = new GuestProcess(this.#clock, this.#client, sandboxId, this.pid);
    copy.stdout = this.stdout.copy();
    copy.stderr = this.stderr.copy();
    copy.exitCode = this.exitCode;
    copy.hasGap = this.hasGap;
    return copy;
  }

  /** The signal also reaches the process's group, and SIGKILL everything that it has started. */
  async signal(name: NodeJS.Signals): Promise<void> {
    await (name === "SIGKILL" ? this.#process?.kill() : this.#process?.signal(signalNumber(name)));
  }

  /** Kills the programs that the process has left behind at its end. */
  killLeftovers(): Promise<void> {
    return killProcess(this.#deps, { id: this.sandboxId, pid: this.pid }, this.#leaving.signal);
  }

  /** The process continues. */
  leave(): void {
    this.#leaving.abort();
  }

  get output() {
    return { stdout: this.stdout.toString(), stderr: this.stderr.toString() };
  }

  get #deps() {
    return { client: this.#client, clock: this.#clock };
  }

  get #options(): ProcessOptions {
    return {
      onOutput: (source, bytes) => {
        this[source].add(bytes);
        this.onOutput?.(bytes);
      },
      onLoss: () => (this.hasGap = true),
      signal: this.#leaving.signal,
    };
  }

  #follow(process: RemoteProcess): void {
    this.#process = process;
    this.pid = process.pid;
    this.hasGap ||= this.failure !== undefined;
    this.failure = undefined;
    this.isFollowed = true;
    const noteFailure = (cause: unknown): void => {
      const text = `the connection to sandbox ${this.sandboxId} was lost`;
      this.failure =
        cause instanceof AppError ? cause : new AppError("sandbox_unavailable", text, { cause });
    };
    this.ended = process.ended
      .then(({ exitCode }) => void (this.exitCode = exitCode), noteFailure)
      .finally(() => (this.isFollowed = false));
  }
}
