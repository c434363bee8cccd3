/** Follows one process of a sandbox, and keeps its output and its exit code. */
import { AppError, type ErrorCode, type ProcessEvent } from "../../domain/index.ts";
import type { Client, StreamedResponse } from "../api/client.ts";
import { readJsonLines } from "../api/json-lines.ts";
import { SIGNALLED } from "../sandboxes/process-stream.ts";
import { BoundedOutput } from "./bounded-output.ts";

const PROBE_AFTER_MS = 10_000;

type Events = StreamedResponse<ProcessEvent>;

export class GuestProcess {
  readonly sandboxId: string;
  pid: number;
  stdout = new BoundedOutput();
  stderr = new BoundedOutput();
  exitCode: number | undefined;
  /** Why the output has ended without an exit code. */
  failure: AppError | undefined;
  isFollowed = false;
  /** Resolves when the process is no longer followed. */
  ended = Promise.resolve();
  onOutput: ((bytes: Buffer) => void) | undefined;
  readonly #client: Client;
  #response: Events | undefined;
  #attaching: Promise<void> | undefined;

  constructor(client: Client, sandboxId: string, pid = 0) {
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
    const params = { id: this.sandboxId, pid: this.pid };
    await (this.#attaching ??= this.#client
      .stream("GET /v1/sandboxes/{id}/processes/{pid}/output", { params, silenceMs: 0 })
      .then((response) => this.#follow(response))
      .finally(() => (this.#attaching = undefined)));
  }

  /** Returns the same process in a fork, with the output so far. It is not followed yet. */
  copyTo(sandboxId: string): GuestProcess {
    const copy = new GuestProcess(this.#client, sandboxId, this.pid);
    copy.stdout = this.stdout.copy();
    copy.stderr = this.stderr.copy();
    copy.exitCode = this.exitCode;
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
    this.#response?.destroy();
  }

  get output() {
    return { stdout: this.stdout.toString(), stderr: this.stderr.toString() };
  }

  /** Resolves with the first event. */
  #follow(response: Events): Promise<void> {
    this.#response = response;
    // A suspended machine misses the end of its connections.
    response.socket.setKeepAlive(true, PROBE_AFTER_MS);
    this.failure = undefined;
    return new Promise((resolve, reject) => {
      const onStarted = () => {
        this.isFollowed = true;
        resolve();
      };
      this.ended = this.#read(response, onStarted)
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

  async #read(response: Events, onStarted: () => void): Promise<void> {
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
