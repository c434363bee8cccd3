/**
 * A client for QEMU's machine protocol (QEMU docs/interop/qmp-spec) on a stream. Commands are
 * matched by id. Every command and every wait has a time limit.
 */
import type { Duplex } from "node:stream";
import { z } from "zod";
import { AppError, type Clock, withTimeLimit } from "../../domain/index.ts";
import { connectUnix } from "../agent/unix-socket.ts";

export interface QmpEvent {
  readonly event: string;
  readonly data: Readonly<Record<string, unknown>>;
  /** QEMU's timestamp, in milliseconds since the epoch, with microsecond precision. */
  readonly at: number;
}

const messageSchema = z.object({
  event: z.string().optional(),
  data: z.record(z.string(), z.unknown()).default({}),
  timestamp: z.object({ seconds: z.number(), microseconds: z.number() }).partial().default({}),
  id: z.number().optional(),
  return: z.unknown().optional(),
  error: z.object({ desc: z.string().default("unknown error") }).optional(),
});

interface Pending {
  readonly resolve: (value: unknown) => void;
  readonly reject: (error: Error) => void;
}

const COMMAND_TIMEOUT_MS = 10_000;
/** Longer than any line that QEMU writes. More data without a line end is not QMP. */
const LINE_LIMIT = 4 * 1_048_576;

/**
 * Creates the error for a broken control channel: the process ended, or did not respond in time.
 */
const failed = (message: string, cause?: unknown): AppError =>
  new AppError("driver_unavailable", message, { cause });

export class Qmp {
  #stream: Duplex;
  /** Whether the stream is a connection to QEMU's socket, which serves one client at a time. */
  #hasSocket = false;
  #isLent = false;
  /** Commands that wait while the socket is lent. Undefined at other times. */
  #waiting: string[] | undefined;
  readonly #clock: Clock;
  readonly #pending = new Map<number, Pending>();
  readonly #listeners = new Set<(event: QmpEvent) => void>();
  readonly #closed = new AbortController();
  #buffer = "";
  #next = 1;

  constructor(stream: Duplex, clock: Clock) {
    this.#stream = stream;
    this.#clock = clock;
    this.#listen(stream);
  }

  #listen(stream: Duplex): void {
    const onEnd = (error?: Error) => {
      if (stream === this.#stream && !this.#isLent) this.#end(error);
    };
    stream.setEncoding("utf8");
    stream.on("data", (text: string) => stream === this.#stream && this.#read(text));
    stream.on("error", onEnd);
    stream.on("close", () => onEnd());
    stream.on("end", onEnd);
    if (stream.destroyed) onEnd(stream.errored ?? undefined);
  }

  /** Connects to a control socket with a path of any length, and leaves negotiation mode. */
  static async open(path: string, clock: Clock, options: { signal?: AbortSignal } = {}) {
    const qmp = new Qmp(await connectUnix(path), clock);
    qmp.#hasSocket = true;
    try {
      await qmp.execute("qmp_capabilities", {}, options);
      return qmp;
    } catch (error) {
      qmp.close();
      throw error;
    }
  }

  /** @throws AppError driver_unavailable with QEMU's own message as its cause */
  execute(
    command: string,
    args: Record<string, unknown> = {},
    options: { timeoutMs?: number; signal?: AbortSignal } = {},
  ): Promise<unknown> {
    const id = this.#next++;
    const response = this.#bounded(`QEMU did not respond to ${command}`, options, (settle) => {
      this.#pending.set(id, {
        resolve: settle.resolve,
        reject: (cause) => settle.reject(failed(`QEMU refused ${command}`, cause)),
      });
      const line = `${JSON.stringify({ execute: command, arguments: args, id })}\n`;
      if (this.#waiting === undefined) this.#stream.write(line);
      else this.#waiting.push(line);
      return () => this.#pending.delete(id);
    });
    return response;
  }

  /** Runs a command of the human monitor and returns its output, which may be blank. */
  async monitor(line: string, options: { signal?: AbortSignal } = {}): Promise<string> {
    const args = { "command-line": line };
    const response = await this.execute("human-monitor-command", args, options);
    return typeof response === "string" ? response.trim() : "";
  }

  /**
   * Runs work that connects to QEMU's socket at `path`. If this client has that socket, it leaves
   * it meanwhile, and its commands wait. Calls must not overlap.
   * @param work passes on the events that it gets
   */
  async lendSocket<T>(
    path: string,
    work: (onEvent: (event: QmpEvent) => void) => Promise<T>,
  ): Promise<T> {
    if (!this.#hasSocket) return work(() => undefined);
    // QEMU responds in order, so no earlier command loses its response.
    const last = this.execute("query-status");
    this.#waiting = [];
    try {
      await last;
      this.#isLent = true;
      this.#stream.end();
      return await work((event) => this.#emit(event));
    } finally {
      await this.#reconnect(path);
    }
  }

  async #reconnect(path: string): Promise<void> {
    const stream = await connectUnix(path).catch((error: unknown) => this.#end(error));
    if (stream === undefined || this.#closed.signal.aborted) return void stream?.destroy();
    const waiting = this.#waiting ?? [];
    this.#stream.destroy();
    this.#stream = stream;
    this.#buffer = "";
    this.#waiting = undefined;
    this.#isLent = false;
    this.#listen(stream);
    stream.write([`${JSON.stringify({ execute: "qmp_capabilities" })}\n`, ...waiting].join(""));
  }

  /** Resolves with the first matching event. Call this before triggering the event. */
  waitFor(
    matches: (event: QmpEvent) => boolean,
    options: { timeoutMs?: number; signal?: AbortSignal } = {},
  ): Promise<QmpEvent> {
    return this.#bounded("QEMU did not report", options, (settle) => {
      const listener = (event: QmpEvent) => {
        if (matches(event)) settle.resolve(event);
      };
      this.#listeners.add(listener);
      return () => this.#listeners.delete(listener);
    }) as Promise<QmpEvent>;
  }

  /** Calls `listener` for every event until the returned function is called. */
  onEvent(listener: (event: QmpEvent) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Aborted when the channel is closed by either side. */
  get closed(): AbortSignal {
    return this.#closed.signal;
  }

  close(): void {
    this.#stream.destroy();
    this.#end();
  }

  /** Waits until a response arrives, the channel closes, the caller aborts, or the time is over. */
  async #bounded(
    what: string,
    { timeoutMs: ms = COMMAND_TIMEOUT_MS, signal }: { timeoutMs?: number; signal?: AbortSignal },
    begin: (settle: Pending) => () => void,
  ): Promise<unknown> {
    this.closed.throwIfAborted();
    signal?.throwIfAborted();
    let release: (() => void) | undefined;
    // `AbortSignal.any` would keep a reference for each command until the channel is closed.
    const response = new Promise((resolve, reject) => {
      const onClose = () => reject(this.closed.reason as Error);
      this.closed.addEventListener("abort", onClose);
      const undo = begin({ resolve, reject });
      release = () => {
        this.closed.removeEventListener("abort", onClose);
        undo();
      };
    });
    const toError = () => failed(`${what} within ${ms} ms`);
    return withTimeLimit(response, { clock: this.#clock, ms, signal, toError }).finally(release);
  }

  #read(text: string): void {
    this.#buffer += text;
    let end: number;
    while ((end = this.#buffer.indexOf("\n")) >= 0) {
      const line = this.#buffer.slice(0, end).trim();
      this.#buffer = this.#buffer.slice(end + 1);
      if (line !== "") this.#line(line);
    }
    if (this.#buffer.length > LINE_LIMIT) this.#end(new Error("a line is too long"));
  }

  #line(line: string): void {
    let message: z.output<typeof messageSchema>;
    try {
      message = messageSchema.parse(JSON.parse(line));
    } catch (error) {
      return this.#end(error);
    }
    if (message.event !== undefined) {
      const { seconds = 0, microseconds = 0 } = message.timestamp;
      const at = seconds * 1_000 + microseconds / 1_000;
      return this.#emit({ event: message.event, data: message.data, at });
    }
    const pending = this.#pending.get(Number(message.id));
    if (message.error === undefined) pending?.resolve(message.return);
    else pending?.reject(new Error(message.error.desc));
  }

  #emit(event: QmpEvent): void {
    for (const listener of [...this.#listeners]) listener(event);
  }

  #end(cause?: unknown): void {
    if (this.#closed.signal.aborted) return;
    this.#closed.abort(failed("QEMU's control channel was closed", cause));
    this.#stream.destroy();
  }
}
