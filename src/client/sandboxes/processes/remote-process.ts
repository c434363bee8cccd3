/**
 * A process in a sandbox, as every client follows it. A lost connection is replaced, and input and
 * output continue at the byte at which they have stopped (docs/internals/attachments.md).
 */
import { randomBytes } from "node:crypto";
import {
  ATTACHMENT,
  AppError,
  isAppError,
  withTimeLimit,
  waitsForMemory,
} from "../../../domain/core.ts";
import type {
  AttachmentRequest,
  StartProcessRequest,
  TerminalSize,
} from "../../../domain/index.ts";
import type { ChangeProcessRequest } from "../../api/schema.ts";
import {
  type ConnectionEvent,
  type ProcessConnection,
  type ProcessDeps,
  mayPass,
} from "./connection.ts";
import { type Connected, Connector, readEvent } from "./connector.ts";
import { KeptInput } from "./kept-input.ts";
import { killProcess } from "./kill.ts";

/** Exit codes of shells for a command killed by a signal begin here. */
export const SIGNALLED = 128;
const SIGKILL = 9;
/** Ctrl-C goes to the command, and must not abort the requests that deliver it. */
export const { signal: NEVER_ABORTED } = new AbortController();
/** Without the client's last message, the guest only keeps the attachment for a while. */
const LEAVE_MS = 2_000;
/** Longest wait for input to make progress: a command need not read its input. */
const FLUSH_MS = 5_000;

export interface ProcessOptions {
  /** The process waits for a returned promise. A failure disconnects, and rejects `ended`. */
  readonly onOutput?: ((source: "stdout" | "stderr", bytes: Buffer) => unknown) | undefined;
  /** Called when output is missing. Without this listener, `ended` rejects then. */
  readonly onLoss?: ((error: AppError) => void) | undefined;
  /** Called when the connection is lost, with a promise for the end of the attempts to replace it. */
  readonly onReconnect?: ((settled: Promise<unknown>) => void) | undefined;
  /** Disconnects. The process continues. */
  readonly signal?: AbortSignal | undefined;
}

export interface ProcessResult {
  /** 128 plus the signal's number for a command that was killed. */
  readonly exitCode: number;
  readonly timedOut: boolean;
}

const createKey = (): string => randomBytes(16).toString("hex");

/** Resolves when the command runs. @throws AppError when it cannot be run */
export const startProcess = (
  deps: ProcessDeps,
  sandboxId: string,
  request: StartProcessRequest,
  options: ProcessOptions = {},
) => RemoteProcess.open(deps, sandboxId, { ...request, to: "command", key: createKey() }, options);

/** Starts the main command of a stopped sandbox, or a pending main command. */
export const startMainProcess = (deps: ProcessDeps, sandboxId: string, options: ProcessOptions) =>
  RemoteProcess.open(deps, sandboxId, { to: "main", key: createKey() }, options);

/** Follows a running process from now on. @throws AppError not_found */
export const attachProcess = (
  deps: ProcessDeps,
  sandboxId: string,
  pid: number,
  options: ProcessOptions = {},
) => RemoteProcess.open(deps, sandboxId, { to: "pid", pid, key: createKey() }, options);

const PAUSE_CHECK_MS = 1_000;

/**
 * A guest enforces a command's timeout only while it runs, and its client must not wait for that.
 * Resolves when the timeout is over and the sandbox is paused.
 * @throws the signal's reason
 */
async function awaitTimeoutInPause(
  { client, clock }: ProcessDeps,
  id: string,
  timeoutS: number,
  signal: AbortSignal,
): Promise<void> {
  await clock.sleep(timeoutS * 1_000, { signal });
  for (;;) {
    await clock.sleep(PAUSE_CHECK_MS, { signal });
    // The process's own connection reports a lost daemon or sandbox.
    const sandbox = await client
      .call("GET /v1/sandboxes/{id}", { params: { id }, signal })
      .catch(() => undefined);
    if (sandbox?.status === "PAUSED" || waitsForMemory(sandbox ?? {})) return;
  }
}

export class RemoteProcess {
  pid = 0;
  /** The sandbox after `startMainProcess`, unless it is gone. */
  config: ConnectionEvent["config"];
  /** Resolves after the last output. Rejects if the end is unknown, and after `disconnect`. */
  ended!: Promise<ProcessResult>;
  readonly #deps: ProcessDeps;
  readonly #options: ProcessOptions;
  readonly #key: string;
  readonly #connector: Connector;
  readonly #input = new KeptInput();
  /** Aborted when the process is no longer followed, and `#closing` after the last message. */
  readonly #leaving = new AbortController();
  readonly #closing = new AbortController();
  #left: Promise<void> | undefined;
  #connection: ProcessConnection | undefined;
  #reconnecting: Promise<unknown> | undefined;
  /** Bytes of output so far. Undefined if the guest or its daemon cannot continue a connection. */
  #position: number | undefined;
  #unconfirmed = { bytes: 0, events: 0 };
  #hasEnded = false;
  #takesInput = true;
  #hasStartedMain = false;

  private constructor(deps: ProcessDeps, sandboxId: string, key: string, options: ProcessOptions) {
    this.#deps = deps;
    this.#options = options;
    this.#key = key;
    const onInputTaken = (bytes: number) => void this.#input.confirm(bytes);
    this.#connector = new Connector(deps, sandboxId, this.#closing.signal, onInputTaken);
  }

  static async open(
    deps: ProcessDeps,
    sandboxId: string,
    request: AttachmentRequest,
    options: ProcessOptions,
  ): Promise<RemoteProcess> {
    options.signal?.throwIfAborted();
    const process = new RemoteProcess(deps, sandboxId, request.key, options);
    options.signal?.addEventListener("abort", process.#onAbort);
    const first = await process.#connector.connect(request).catch(process.#fail);
    process.pid = first.started.pid;
    process.config = first.config;
    process.#takesInput = first.started.stdin !== false;
    process.#hasStartedMain = request.to === "command" && request.main === true;
    const ends = [process.#follow(first)];
    if (request.to === "command" && request.timeout_s !== undefined)
      ends.push(process.#endAtTimeout(request.timeout_s));
    process.ended = Promise.race(ends).then(process.#finish, process.#fail);
    process.ended.catch(() => undefined);
    return process;
  }

  /**
   * Resolves when there is capacity for more. A command may exit without reading all input.
   * @throws the error of `ended`; AppError invalid_request if the input is closed
   */
  async write(bytes: Uint8Array): Promise<void> {
    if (this.#input.hasEnded) throw new AppError("invalid_request", "the input has been ended");
    if (!this.#takesInput)
      throw new AppError("invalid_request", `the input of process ${this.pid} is closed`);
    await this.#input.write(bytes);
    if (!this.#hasEnded) this.#leaving.signal.throwIfAborted();
  }

  endInput(): void {
    this.#input.end();
  }

  /** Sends the input until it ends, or the process does. A failure of the input rejects `ended`. */
  async feed(
    input: AsyncIterable<Uint8Array>,
    { ends }: { readonly ends: boolean },
  ): Promise<void> {
    try {
      for await (const bytes of input) {
        await this.write(bytes);
        if (this.#hasEnded) return;
      }
      if (ends) this.endInput();
    } catch (error) {
      await this.#leave(error);
    }
  }

  /** The signal also reaches the process's group. */
  signal = (signal: number): Promise<void> => this.#change({ signal });

  resize = (terminal: TerminalSize): Promise<void> => this.#change({ terminal });

  /** Ends the process and everything that it has started. */
  kill = async (): Promise<void> => {
    if (!this.#hasEnded)
      await killProcess(this.#deps, this.#params, NEVER_ABORTED).catch(ignoreEnded);
  };

  /**
   * Stops following the process, which continues. Delivers the input first, as long as it flows.
   * @param writing resolves with true when the caller has written all that it means to write
   * @throws AppError if the process has not got all of its input
   */
  async disconnect(
    reason: unknown = new Error("the process is no longer followed"),
    writing = Promise.resolve(true),
  ): Promise<void> {
    const flushed = writing.then(async (isWritten) => (await this.#input.flushed()) && isWritten);
    let isFlushed: boolean | undefined;
    for (let taken = -1; isFlushed === undefined && taken < this.#input.takenBytes;) {
      taken = this.#input.takenBytes;
      isFlushed = await withTimeLimit(flushed, { clock: this.#deps.clock, ms: FLUSH_MS });
    }
    await this.#leave(reason);
    if (isFlushed !== true && !this.#hasEnded)
      throw new AppError("sandbox_unavailable", "the command has not got all of its input");
  }

  get #params() {
    return { id: this.#connector.sandboxId, pid: this.pid };
  }

  readonly #onAbort = (): void =>
    void this.disconnect(this.#options.signal?.reason).catch(() => undefined);

  readonly #finish = async (result: ProcessResult): Promise<ProcessResult> => {
    this.#hasEnded = true;
    await this.#leave("ended");
    return result;
  };

  /** The first reason counts, because leaving makes the connection fail too. */
  readonly #fail = async (error: unknown): Promise<never> => {
    await this.#leave(error);
    throw this.#leaving.signal.reason;
  };

  async #change(body: ChangeProcessRequest): Promise<void> {
    await this.#reconnecting;
    if (this.#hasEnded) return;
    const call = { params: this.#params, body, signal: NEVER_ABORTED };
    await this.#deps.client.call("PUT /v1/sandboxes/{id}/processes/{pid}", call).catch(ignoreEnded);
  }

  async #follow(first: Connected): Promise<ProcessResult> {
    for (let connection = this.#adopt(first); ;) {
      let event: ConnectionEvent;
      try {
        event = await readEvent(connection);
      } catch (error) {
        this.#leaving.signal.throwIfAborted();
        connection = this.#adopt(await this.#reconnect(error));
        continue;
      }
      this.#leaving.signal.throwIfAborted();
      const { stdout, stderr, input_taken, exited } = event;
      if (input_taken !== undefined) this.#input.confirm(input_taken);
      if (stdout !== undefined) await this.#deliver("stdout", stdout);
      if (stderr !== undefined) await this.#deliver("stderr", stderr);
      if (exited === undefined) continue;
      const exitCode = exited.signal === 0 ? exited.code : SIGNALLED + exited.signal;
      return { exitCode, timedOut: exited.timed_out === true };
    }
  }

  /** The guest kills the process when it resumes. */
  async #endAtTimeout(timeoutS: number): Promise<ProcessResult> {
    await awaitTimeoutInPause(this.#deps, this.#params.id, timeoutS, this.#leaving.signal);
    return { exitCode: SIGNALLED + SIGKILL, timedOut: true };
  }

  #adopt({ connection, started: { position }, input_taken = 0 }: Connected): ProcessConnection {
    this.#connection = connection;
    const missing = (position ?? 0) - (this.#position ?? 0);
    this.#position = position;
    this.#unconfirmed = { bytes: 0, events: 0 };
    if (missing < 0 || !this.#input.confirm(input_taken))
      throw this.#connector.toLossError(
        "the command has returned to an earlier state, as after a rollback",
      );
    if (missing > 0) this.#reportLoss(`${missing} bytes of the command's output are missing`);
    this.#input.connect(connection);
    return connection;
  }

  async #deliver(source: "stdout" | "stderr", base64: string): Promise<void> {
    const bytes = Buffer.from(base64, "base64");
    const { length } = bytes;
    await this.#options.onOutput?.(source, bytes);
    if (this.#position === undefined) return;
    this.#position += length;
    const since = this.#unconfirmed;
    since.bytes += length;
    if (++since.events < ATTACHMENT.confirmEvents && since.bytes < ATTACHMENT.confirmBytes) return;
    this.#unconfirmed = { bytes: 0, events: 0 };
    this.#connection?.send({ received: this.#position });
  }

  #reconnect(error: unknown): Promise<Connected> {
    this.#connection?.close();
    this.#connection = undefined;
    this.#input.connect(undefined);
    if (!mayPass(error)) throw error;
    const [key, position] = [this.#key, this.#position];
    if (position === undefined) {
      const why = "continuing it needs a current template and daemon, and WebSockets at a proxy";
      if (this.#input.isUsed || this.#options.onLoss === undefined)
        throw isAppError(error) ? error : this.#connector.toLossError(why);
      this.#reportLoss(why);
    }
    const connected = this.#connector.reconnect(
      position === undefined ? { to: "pid", pid: this.pid, key } : { to: "key", key, position },
    );
    this.#reconnecting = connected.catch(() => undefined);
    this.#options.onReconnect?.(this.#reconnecting);
    return connected;
  }

  #reportLoss(why: string): void {
    const error = this.#connector.toLossError(why);
    if (this.#options.onLoss !== undefined) return this.#options.onLoss(error);
    if (this.#hasStartedMain) {
      // A client that says that it leaves would end the sandbox of `run --rm` before its command.
      this.#connection?.close();
      this.#connection = undefined;
    }
    throw error;
  }

  #leave(reason: unknown): Promise<void> {
    this.#leaving.abort(reason);
    this.#options.signal?.removeEventListener("abort", this.#onAbort);
    this.#input.close();
    return (this.#left ??= this.#sendLeave().finally(() => this.#closing.abort(reason)));
  }

  /** Waits for the daemon's response, because this program may be about to exit. */
  async #sendLeave(): Promise<void> {
    const connection = this.#connection;
    if (connection === undefined) return;
    this.#connection = undefined;
    connection.send({ leave: true });
    const skipEvents = async () => {
      while ((await connection.events.next()).done !== true);
    };
    const limit = { clock: this.#deps.clock, ms: LEAVE_MS };
    await withTimeLimit(skipEvents(), limit).catch(() => undefined);
    connection.close();
  }
}

function ignoreEnded(error: unknown): void {
  if (!isAppError(error, "not_found")) throw error;
}
