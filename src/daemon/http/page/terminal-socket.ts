/** Connects a WebSocket to a shell in a sandbox, over the API's processes. */
import type { RawData, WebSocket } from "ws";
import { z } from "zod";
import {
  errorText,
  terminalSchema,
  toErrorCode,
  type Clock,
  type ProcessEvent,
} from "../../../domain/index.ts";
import type { SandboxApi, SandboxCall, Visitor } from "./sandbox-api.ts";
import { readApiError, sendBytes, sendMessage } from "./socket-messages.ts";

export interface TerminalPlan {
  readonly columns: number;
  readonly rows: number;
  /** A shell that runs already, after a lost connection. */
  readonly pid?: number;
}

interface TerminalDeps {
  readonly api: SandboxApi;
  readonly plan: Visitor & { readonly sandboxId: string };
  readonly terminal: TerminalPlan;
  readonly socket: WebSocket;
  readonly clock: Pick<Clock, "after">;
  /** By shell: the socket that reads it, or did so until its connection was lost. */
  readonly readers: Map<string, TerminalSocket>;
}

/** A shell waits this long for a reader who has lost the connection, or looks at other pages. */
const LEFT_MS = 60 * 60_000;
/** Codes of connections that the page has closed itself. */
const CLOSED = new Set([1_000, 1_001, 1_005]);
const SIGHUP = 1;
/** bash where the sandbox has it, because it edits its line better. */
const SHELL = ["/bin/sh", "-c", "[ -x /bin/bash ] && exec /bin/bash -i; exec /bin/sh -i"];

export const messageSchema = z.looseObject({ size: terminalSchema.optional() });

type Reader = ReadableStreamDefaultReader<Uint8Array>;

async function* eventsIn(reader: Reader): AsyncGenerator<ProcessEvent> {
  const decoder = new TextDecoder();
  let held = "";
  for (let next = await reader.read(); !next.done; next = await reader.read()) {
    const lines = (held + decoder.decode(next.value, { stream: true })).split("\n");
    held = lines.pop() ?? "";
    for (const line of lines) yield JSON.parse(line) as ProcessEvent;
  }
}

const toBytes = (data: RawData): Uint8Array =>
  Array.isArray(data)
    ? Buffer.concat(data)
    : data instanceof ArrayBuffer
      ? Buffer.from(data)
      : data;

export class TerminalSocket {
  readonly #deps: TerminalDeps;
  #pid: number | undefined;
  #input: WritableStreamDefaultWriter<Uint8Array> | undefined;
  #output: Reader | undefined;
  #end: { cancel(): void } | undefined;
  /** The shell has exited, or another socket has it. */
  #isOver = false;

  constructor(deps: TerminalDeps) {
    this.#deps = deps;
    this.#pid = deps.terminal.pid;
  }

  async run(): Promise<void> {
    const { socket } = this.#deps;
    const left = new AbortController();
    socket.on("message", (data, isBinary) => {
      if (isBinary) void this.#type(toBytes(data));
      else this.#change(new TextDecoder().decode(toBytes(data)));
    });
    socket.once("close", (code) => {
      left.abort();
      void this.#close(code);
    });
    const response = await this.#open(left.signal);
    if (response.ok && response.body !== null) await this.#show(response.body);
    else sendMessage(socket, { error: await readApiError(response) });
    socket.close();
  }

  async #open(signal: AbortSignal): Promise<Response> {
    const { columns, rows } = this.#deps.terminal;
    if (this.#pid !== undefined) {
      await this.#deps.readers.get(this.#key())?.giveUp();
      const response = await this.#send({ path: `/processes/${this.#pid}/output`, signal });
      if (response.ok) this.#resize({ columns, rows });
      return response;
    }
    const body = JSON.stringify({
      command: SHELL,
      stdin: true,
      terminal: { columns, rows },
      env: { TERM: "xterm-256color", COLORTERM: "truecolor" },
    });
    return this.#send({ method: "POST", path: "/processes", body, signal });
  }

  async #show(body: ReadableStream<Uint8Array>): Promise<void> {
    const { socket, readers } = this.#deps;
    this.#output = body.getReader();
    try {
      for await (const event of eventsIn(this.#output)) {
        const { started, stdout, stderr, exited, error } = event;
        if (started !== undefined) {
          this.#pid = started.pid;
          // After a restart of the sandbox, a shell may get the id of a shell that still waits here.
          const earlier = readers.get(this.#key());
          if (earlier !== undefined) earlier.#forget();
          readers.set(this.#key(), this);
        }
        const text = stdout ?? stderr;
        if (text !== undefined) await sendBytes(socket, Buffer.from(text, "base64"));
        if (exited !== undefined) this.#forget();
        if (started ?? exited ?? error) sendMessage(socket, event);
        if (socket.readyState !== socket.OPEN) return;
      }
    } catch {
      // The connection to the sandbox's node was lost: the page tries again.
    }
  }

  async #type(bytes: Uint8Array): Promise<void> {
    const { socket } = this.#deps;
    if (this.#pid === undefined || this.#isOver) return;
    this.#input ??= this.#openInput(this.#pid);
    // A program that does not read blocks only its own user's input.
    socket.pause();
    // A write fails when the input's request has ended, whose error the page gets.
    await this.#input.write(bytes).catch(() => undefined);
    socket.resume();
  }

  /** Input is one long request, so that the audit trail has one row for it. */
  #openInput(pid: number): WritableStreamDefaultWriter<Uint8Array> {
    let failWrites: (() => void) | undefined;
    const { readable, writable } = new TransformStream<Uint8Array, Uint8Array>({
      start: (controller) => void (failWrites = () => controller.terminate()),
    });
    const path = `/processes/${pid}/input`;
    const contentType = "application/octet-stream";
    void this.#send({ method: "POST", path, body: readable, contentType })
      .then((response) => (response.ok ? undefined : readApiError(response)))
      .catch((error: unknown) => ({ code: toErrorCode(error), detail: errorText(error) }))
      .then((error) => {
        // The next key begins another request.
        this.#input = undefined;
        failWrites?.();
        if (error !== undefined && !this.#isOver)
          sendMessage(this.#deps.socket, { lostInput: error });
      });
    return writable.getWriter();
  }

  #change(text: string): void {
    try {
      const { size } = messageSchema.parse(JSON.parse(text));
      if (size !== undefined) this.#resize(size);
    } catch {
      // A message of another version of the page.
    }
  }

  #resize(terminal: { readonly columns: number; readonly rows: number }): void {
    this.#control({ terminal });
  }

  #control(change: object): void {
    if (this.#pid === undefined || this.#isOver) return;
    const path = `/processes/${this.#pid}`;
    this.#send({ method: "PUT", path, body: JSON.stringify(change) }).catch(() => undefined);
  }

  /** Leaves the shell to another socket. A connection may be lost long before this is noticed. */
  async giveUp(): Promise<void> {
    this.#forget();
    await this.#stop();
    this.#deps.socket.terminate();
  }

  #forget(): void {
    this.#isOver = true;
    this.#end?.cancel();
    const { readers } = this.#deps;
    if (readers.get(this.#key()) === this) readers.delete(this.#key());
  }

  async #stop(): Promise<void> {
    this.#input?.close().catch(() => undefined);
    await this.#output?.cancel().catch(() => undefined);
  }

  /** Ends the shell of a closed page. One that was only cut off can be found again. */
  async #close(code: number): Promise<void> {
    const end = () => {
      this.#control({ signal: SIGHUP });
      this.#forget();
    };
    if (this.#pid !== undefined && !this.#isOver) {
      if (CLOSED.has(code)) end();
      else this.#end = this.#deps.clock.after(LEFT_MS, end);
    }
    await this.#stop();
  }

  #key(): string {
    return `${this.#deps.plan.sandboxId}/${this.#pid ?? 0}`;
  }

  #send(call: Omit<SandboxCall, keyof Visitor>): Promise<Response> {
    const { api, plan } = this.#deps;
    return api.send(plan.sandboxId, { caller: plan.caller, from: plan.from, ...call });
  }
}
