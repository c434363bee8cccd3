/** Follows one process of a sandbox, and keeps its output and its exit code. */
import {
  AppError,
  type Clock,
  type ErrorCode,
  type ProcessEvent,
  backoffMs,
  isAppError,
} from "../../domain/index.ts";
import type { Client, StreamedResponse } from "../api/client.ts";
import { readJsonLines } from "../api/json-lines.ts";
import { SIGNALLED } from "../sandboxes/process-stream.ts";
import { BoundedOutput } from "./bounded-output.ts";

const PROBE_AFTER_MS = 10_000;
const RETRY = { firstMs: 50, maxMs: 250 };
/** Enough for a restart of the daemon, or a move of the sandbox. */
const RECONNECT_MS = 120_000;

type Events = StreamedResponse<ProcessEvent>;

const mayPass = (error: unknown): boolean =>
  !isAppError(error) || error.row.retryable || error.code === "daemon_unreachable";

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
  #response: Events | undefined;
  #attaching: Promise<void> | undefined;

  constructor(clock: Clock, client: Client, sandboxId: string, pid = 0) {
    this.#clock = clock;
    this.#client = client;
    this.sandboxId = sandboxId;
    this.pid = pid;
  }

  /** @throws AppError when the command cannot be run */
  async start(command: string[], working_dir?: string): Promise<this> {
    const response = await this.#client.stream("POST /v1/sandboxes/{id}/processes", {
      params: { id: this.sandboxId },
      body: { command, working_dir },
      silenceMs: 0,
    });
    await this.#follow(response);
    return this;
  }

  /** Follows a running process from now on, unless it is followed. @throws AppError not_found */
  async attach(): Promise<void> {
    if (this.isFollowed || this.exitCode !== undefined) return;
    await (this.#attaching ??= this.#openOutput()
      .then((response) => this.#follow(response))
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

  /** The signal also reaches the process's group. */
  async signal(signal: number): Promise<void> {
    await this.#client.call("PUT /v1/sandboxes/{id}/processes/{pid}", {
      params: { id: this.sandboxId, pid: this.pid },
      body: { signal },
    });
  }

  /** The process continues. */
  leave(): void {
    this.#leaving.abort();
    this.#response?.destroy();
  }

  get output() {
    return { stdout: this.stdout.toString(), stderr: this.stderr.toString() };
  }

  #openOutput(): Promise<Events> {
    return this.#client.stream("GET /v1/sandboxes/{id}/processes/{pid}/output", {
      params: { id: this.sandboxId, pid: this.pid },
      silenceMs: 0,
      signal: this.#leaving.signal,
    });
  }

  /** Resolves with the first event. */
  #follow(response: Events): Promise<void> {
    this.failure = undefined;
    return new Promise((resolve, reject) => {
      const onStarted = () => {
        this.isFollowed = true;
        resolve();
      };
      this.ended = this.#readToEnd(response, onStarted)
        .catch((cause: unknown) => {
          const text = `the connection to sandbox ${this.sandboxId} was lost`;
          this.failure =
            cause instanceof AppError
              ? cause
              : new AppError("sandbox_unavailable", text, { cause });
          reject(this.failure);
        })
        .finally(() => (this.isFollowed = false));
    });
  }

  /** The process outlives its connection, and only a reader gets its exit code. */
  async #readToEnd(first: Events, onStarted: () => void): Promise<void> {
    for (let response = first; ; response = await this.#reconnect()) {
      try {
        return await this.#read(response, onStarted);
      } catch (error) {
        if (!this.isFollowed || this.#leaving.signal.aborted || !mayPass(error)) throw error;
        this.hasGap = true;
      }
    }
  }

  async #reconnect(): Promise<Events> {
    const deadline = this.#clock.monotonic() + RECONNECT_MS;
    for (let attempt = 1; ; attempt++) {
      await this.#clock.sleep(backoffMs(RETRY, attempt), { signal: this.#leaving.signal });
      try {
        return await this.#openOutput();
      } catch (error) {
        if (isAppError(error, "not_found")) {
          const text = `the command has ended while the connection to sandbox ${this.sandboxId} was lost, so its exit code is unknown`;
          throw new AppError("sandbox_unavailable", text);
        }
        if (!mayPass(error) || this.#clock.monotonic() > deadline) throw error;
      }
    }
  }

  async #read(response: Events, onStarted: () => void): Promise<void> {
    this.#response = response;
    // A suspended machine misses the end of its connections.
    response.socket.setKeepAlive(true, PROBE_AFTER_MS);
    for await (const { started, exited, error, ...event } of readJsonLines<ProcessEvent>(
      response,
    )) {
      if (started !== undefined) {
        this.pid = started.pid;
        onStarted();
      }
      for (const name of ["stdout", "stderr"] as const) {
        if (event[name] === undefined) continue;
        const bytes = Buffer.from(event[name], "base64");
        this[name].add(bytes);
        this.onOutput?.(bytes);
      }
      if (error !== undefined) throw new AppError(error.code as ErrorCode, error.detail);
      if (exited === undefined) continue;
      this.exitCode = exited.signal === 0 ? exited.code : SIGNALLED + exited.signal;
      return;
    }
    throw new Error("the output has ended before the process");
  }
}
