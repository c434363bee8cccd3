/**
 * A client for QEMU's machine protocol (QEMU docs/interop/qmp-spec) on a stream. Commands are
 * matched by id. Every command and every wait has a time limit.
 */
import type { Duplex } from "node:stream";
import { z } from "zod";
import { AppError, type Clock } from "../../../domain/index.ts";
import { connectUnix } from "../agent/unix-socket.ts";
import { sendConnection } from "./launcher.ts";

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
  readonly #stream: Duplex;
  readonly #clock: Clock;
  readonly #pending = new Map<number, Pending>();
  readonly #listeners = new Set<(event: QmpEvent) => void>();
  readonly #closed = new AbortController();
  #buffer = "";
  #next = 1;

  constructor(stream: Duplex, clock: Clock) {
    this.#stream = stream;
    this.#clock = clock;
    stream.setEncoding("utf8");
    stream.on("data", (text: string) => this.#read(text));
    stream.on("error", (error) => this.#end(error));
    stream.on("close", () => this.#end());
    stream.on("end", () => this.#end());
    if (stream.destroyed) this.#end(stream.errored ?? undefined);
  }

  /** Connects to a control socket with a path of any length, and leaves negotiation mode. */
  static async open(path: string, clock: Clock, options: { signal?: AbortSignal } = {}) {
    const qmp = new Qmp(await connectUnix(path), clock);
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
      this.#stream.write(`${JSON.stringify({ execute: command, arguments: args, id })}\n`);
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
   * Gives QEMU a connection to a Unix socket in `dir`, which it cannot make itself. Later commands
   * name the descriptor by `fdname`. Calls must not overlap.
   */
  async passConnection(fdname: string, dir: string, socket: string): Promise<void> {
    this.#closed.signal.throwIfAborted();
    await sendConnection(this.#stream, dir, socket);
    await this.execute("getfd", { fdname });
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
  #bounded(
    what: string,
    options: { timeoutMs?: number; signal?: AbortSignal },
    begin: (settle: Pending) => () => void,
  ): Promise<unknown> {
    const timeoutMs = options.timeoutMs ?? COMMAND_TIMEOUT_MS;
    return new Promise((resolve, reject) => {
      const signals = [this.#closed.signal, options.signal].filter((one) => one !== undefined);
      const ended = signals.find((one) => one.aborted);
      if (ended !== undefined) return reject(ended.reason as Error);
      const clean = () => {
        timer.cancel();
        for (const one of signals) one.removeEventListener("abort", onAbort);
        undo();
      };
      const settle: Pending = {
        resolve: (value) => {
          clean();
          resolve(value);
        },
        reject: (error) => {
          clean();
          reject(error);
        },
      };
      const onAbort = (event: Event) =>
        settle.reject((event.target as AbortSignal).reason as Error);
      for (const one of signals) one.addEventListener("abort", onAbort);
      const timer = this.#clock.after(timeoutMs, () =>
        settle.reject(failed(`${what} within ${timeoutMs} ms`)),
      );
      const undo = begin(settle);
    });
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
      const event = { event: message.event, data: message.data, at };
      for (const listener of [...this.#listeners]) listener(event);
      return;
    }
    const pending = this.#pending.get(Number(message.id));
    if (message.error === undefined) pending?.resolve(message.return);
    else pending?.reject(new Error(message.error.desc));
  }

  #end(cause?: unknown): void {
    if (this.#closed.signal.aborted) return;
    this.#closed.abort(failed("QEMU's control channel was closed", cause));
    this.#stream.destroy();
  }
}
