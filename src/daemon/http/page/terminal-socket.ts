/** Connects a WebSocket to a shell in a sandbox, over the API's processes. */
import type { RawData, WebSocket } from "ws";
import { z } from "zod";
import {
  errorText,
  terminalSchema,
  toErrorCode,
  type Clock,
  type ProcessEvent,
  type ProcessInfo,
  type Random,
  type SandboxInfo,
} from "../../../domain/index.ts";
import type { SandboxApi, SandboxCall, Visitor } from "./sandbox-api.ts";
import { ShellOutput, type Viewer } from "./shell-output.ts";
import { readApiError, sendBytes, sendMessage } from "./socket-messages.ts";

export interface TerminalPlan {
  readonly columns: number;
  readonly rows: number;
  /** The key of a shell that an earlier socket has started. */
  readonly shell?: string | undefined;
}

interface TerminalDeps {
  readonly api: SandboxApi;
  readonly plan: Visitor & { readonly sandboxId: string };
  readonly terminal: TerminalPlan;
  readonly socket: WebSocket;
  readonly clock: Pick<Clock, "after">;
  readonly random: Pick<Random, "uuid">;
  /** By sandbox and key of the shell. */
  readonly outputs: Map<string, ShellOutput>;
}

/** A shell waits this long for a reader who has lost the connection, or looks at other pages. */
const LEFT_MS = 60 * 60_000;
/** A page cannot tell whether it is closed or only loaded again. */
const RELOAD_MS = 10_000;
/** Codes of connections that the page has closed itself. */
const CLOSED = new Set([1_000, 1_001, 1_005]);
const SIGHUP = 1;
/** bash where the sandbox has it, because it edits its line better. */
const SHELL = ["/bin/sh", "-c", "[ -x /bin/bash ] && exec /bin/bash -i; exec /bin/sh -i"];

export const messageSchema = z.looseObject({ size: terminalSchema.optional() });

/** A shell's pid, or the message that tells the page why there is none. */
type Found = number | { readonly error: ProcessEvent["error"] } | { readonly ended: true };

const toBytes = (data: RawData): Uint8Array =>
  Array.isArray(data)
    ? Buffer.concat(data)
    : data instanceof ArrayBuffer
      ? Buffer.from(data)
      : data;

export class TerminalSocket implements Viewer {
  readonly #deps: TerminalDeps;
  /** The last word of the shell's command. After a restart, another process may have its pid. */
  readonly #key: string;
  readonly #outputKey: string;
  #pid: number | undefined;
  #input: WritableStreamDefaultWriter<Uint8Array> | undefined;
  /** The shell's output has ended, or another socket has it. */
  #isOver = false;

  constructor(deps: TerminalDeps) {
    this.#deps = deps;
    this.#key = deps.terminal.shell ?? `terminal-${deps.random.uuid()}`;
    this.#outputKey = `${deps.plan.sandboxId}/${this.#key}`;
  }

  async run(): Promise<void> {
    const { socket, terminal } = this.#deps;
    socket.on("message", (data, isBinary) => {
      if (isBinary) void this.#type(toBytes(data));
      else this.#change(new TextDecoder().decode(toBytes(data)));
    });
    const closed = new Promise<number>((resolve) => socket.once("close", resolve));
    const output = await (terminal.shell === undefined ? this.#start() : this.#continue());
    if (output === undefined) return socket.close();
    const code = await closed;
    this.#input?.close().catch(() => undefined);
    if (!this.#deps.outputs.has(this.#outputKey)) return;
    output.detach(this, CLOSED.has(code) && !this.#isOver ? RELOAD_MS : LEFT_MS, () => {
      this.#deps.outputs.delete(this.#outputKey);
      this.#hangUp().catch(() => undefined);
    });
  }

  show(bytes: Uint8Array): Promise<void> {
    return sendBytes(this.#deps.socket, bytes);
  }

  end(last?: ProcessEvent): void {
    const { socket, outputs } = this.#deps;
    this.#isOver = true;
    if (last === undefined) return socket.terminate();
    if (last.exited !== undefined) outputs.delete(this.#outputKey);
    sendMessage(socket, last);
    socket.close();
  }

  async #start(): Promise<ShellOutput | undefined> {
    const { columns, rows } = this.#deps.terminal;
    const body = JSON.stringify({
      command: [...SHELL, this.#key],
      stdin: true,
      terminal: { columns, rows },
      env: { TERM: "xterm-256color", COLORTERM: "truecolor" },
    });
    return this.#read(await this.#send({ method: "POST", path: "/processes", body }));
  }

  /** The search also shows that this visitor may see the kept output. */
  async #continue(): Promise<ShellOutput | undefined> {
    const found = await this.#findShell();
    if (typeof found !== "number") {
      sendMessage(this.#deps.socket, found);
      return undefined;
    }
    const output = this.#deps.outputs.get(this.#outputKey);
    if (output?.isReading !== true)
      return this.#read(await this.#send({ path: `/processes/${found}/output` }));
    output.attach(this);
    this.#reportStart(found, output, false);
    return output;
  }

  /** Does not resume a paused sandbox, as a request for its processes might. */
  async #findShell(): Promise<Found> {
    const described = await this.#send({ path: "?all=true" });
    if (!described.ok) return { error: await readApiError(described) };
    const { status } = (await described.json()) as SandboxInfo;
    if (status === "STOPPED" || status === "DELETED") return { ended: true };
    if (status !== "RUNNING")
      return { error: { code: "wrong_status", detail: "the sandbox does not run" } };
    const listed = await this.#send({ path: "/processes" });
    if (!listed.ok) return { error: await readApiError(listed) };
    const { items } = (await listed.json()) as { items: ProcessInfo[] };
    return items.find(({ command }) => command.at(-1) === this.#key)?.pid ?? { ended: true };
  }

  async #read(response: Response): Promise<ShellOutput | undefined> {
    const { socket, outputs, clock, terminal } = this.#deps;
    if (!response.ok || response.body === null) {
      sendMessage(socket, { error: await readApiError(response) });
      return undefined;
    }
    const output = outputs.getOrInsertComputed(this.#outputKey, () => new ShellOutput(clock));
    output.attach(this);
    const hasGap = terminal.shell !== undefined;
    void output.read(response.body, (pid) => this.#reportStart(pid, output, hasGap));
    return output;
  }

  #reportStart(pid: number, { kept }: ShellOutput, hasGap: boolean): void {
    this.#pid = pid;
    const started = { shell: this.#key, kept: kept.toString("base64"), hasGap };
    sendMessage(this.#deps.socket, { started });
  }

  async #hangUp(): Promise<void> {
    const found = await this.#findShell();
    if (typeof found === "number") await this.#control(found, { signal: SIGHUP });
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
      if (size !== undefined && this.#pid !== undefined && !this.#isOver)
        this.#control(this.#pid, { terminal: size }).catch(() => undefined);
    } catch {
      // A message of another version of the page.
    }
  }

  #control(pid: number, change: object): Promise<Response> {
    return this.#send({ method: "PUT", path: `/processes/${pid}`, body: JSON.stringify(change) });
  }

  #send(call: Omit<SandboxCall, keyof Visitor>): Promise<Response> {
    const { api, plan } = this.#deps;
    return api.send(plan.sandboxId, { caller: plan.caller, from: plan.from, ...call });
  }
}
