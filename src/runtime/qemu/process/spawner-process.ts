/** Speaks the protocol of one spawner (native/host/spawner/main.c). */
import { connect, type Socket } from "node:net";
import { resolve as resolvePath } from "node:path";
import { backoffMs, errorText, type Clock } from "../../../domain/index.ts";
import { endProcess, isAliveSync, type ProcessId } from "../../../system/processes/process-id.ts";
import { describeErrno, type SpawnerAddress } from "./spawner-start.ts";

/**
 * A channel is a Unix socket between the caller and the process. Through `refusals`, a launcher has
 * the spawner log refused system calls.
 */
export type Descriptor =
  "closed" | "channel" | "refusals" | { readonly read: string } | { readonly append: string };

export interface SpawnRequest {
  /** A path: no folders are searched. */
  readonly program: string;
  readonly args: readonly string[];
  readonly cwd: string;
  readonly env: Readonly<Record<string, string>>;
  /** From 0 on: at most eight, of which two may be channels. Relative paths begin at `cwd`. */
  readonly descriptors: readonly Descriptor[];
  readonly oomScore?: number | undefined;
}

export interface Child {
  readonly id: ProcessId;
  /** In the order of their descriptors. At the exit, what nobody reads is discarded. */
  readonly channels: readonly Socket[];
  readonly alive: () => boolean;
  readonly exited: Promise<void>;
}

interface Pending {
  readonly request: SpawnRequest;
  readonly channels: Socket[];
  readonly resolve: (child: Child) => void;
  readonly reject: (error: Error) => void;
  readonly timer: { cancel(): void };
  process?: ProcessId;
}

interface Running extends Pick<Child, "id" | "channels"> {
  readonly onExit: () => void;
}

/** A start takes a millisecond, unless the disk or the spawner stands still. */
const START_TIMEOUT_MS = 60_000;
const EXIT_CHECKS = { firstMs: 5, maxMs: 5_000 };

function describeStep({ program, cwd, descriptors }: SpawnRequest, step: string): string {
  if (step === "exec") return program;
  if (step === "cwd") return cwd;
  if (step === "fork") return "a new process";
  const descriptor = descriptors[Number(step)];
  if (typeof descriptor !== "object") return `descriptor ${step}`;
  return "read" in descriptor ? descriptor.read : descriptor.append;
}

function formatDescriptor(descriptor: Descriptor): string {
  if (typeof descriptor === "string")
    return { closed: "-", channel: "c", refusals: "s" }[descriptor];
  return "read" in descriptor ? `r${descriptor.read}` : `a${descriptor.append}`;
}

function encodeRequest(id: number, request: SpawnRequest): Buffer {
  const variables = Object.entries(request.env).map(([name, value]) => `${name}=${value}`);
  const words = [
    ...[String(id), resolvePath(request.cwd), String(request.oomScore ?? "")],
    ...[String(request.descriptors.length), ...request.descriptors.map(formatDescriptor)],
    ...[String(variables.length), ...variables, request.program, ...request.args],
  ];
  const bad = words.find((word) => word.includes("\0"));
  if (bad !== undefined) throw new Error(`${JSON.stringify(bad)} contains a null byte`);
  const bytes = Buffer.from(`\0\0\0\0${words.join("\0")}\0`);
  bytes.writeUInt32LE(bytes.length - 4);
  return bytes;
}

/** Resolves when the spawner can read the label, which must be so before it gets the request. */
function writeLabel(channel: Socket, id: number, fd: number): Promise<void> {
  const label = Buffer.allocUnsafe(8);
  label.writeUInt32LE(id, 0);
  label.writeUInt32LE(fd, 4);
  return new Promise((resolve, reject) => {
    // The listener stays, because an error without one ends the daemon.
    channel.on("error", reject);
    channel.write(label, (error) => (error ? reject(channel.errored ?? error) : resolve()));
  });
}

/** Notices the exit of a process whose spawner is gone. Its channels usually close just before. */
function pollForExit({ id, channels, onExit }: Running, clock: Clock): void {
  let timer: { cancel(): void } | undefined;
  const hasExited = (): boolean => {
    try {
      return !isAliveSync(id);
    } catch {
      return false;
    }
  };
  const check = (attempt: number): void => {
    timer?.cancel();
    if (!hasExited()) {
      timer = clock.after(backoffMs(EXIT_CHECKS, attempt), () => check(attempt + 1));
      return;
    }
    for (const channel of channels) channel.off("close", onClose);
    onExit();
  };
  const onClose = () => check(1);
  for (const channel of channels) channel.on("close", onClose);
  check(1);
}

/** Keeps its thread alive only while a request is under way. */
export class SpawnerProcess {
  readonly #clock: Clock;
  /** Undefined until the spawner runs. */
  #control: Socket | undefined;
  readonly #pending = new Map<number, Pending>();
  readonly #running = new Map<number, Running>();
  /** Resolves with undefined if the spawner cannot be used. */
  readonly #address: Promise<SpawnerAddress | undefined>;
  #failure: Error | undefined;
  #partialLine = "";
  #lastId = 0;

  constructor(started: Promise<SpawnerAddress>, clock: Clock) {
    this.#clock = clock;
    this.#address = started.then(
      (address) => this.#connect(address),
      (error: unknown) => {
        this.#end(`cannot be run: ${errorText(error)}`);
        return undefined;
      },
    );
  }

  async #connect(address: SpawnerAddress): Promise<SpawnerAddress | undefined> {
    if (this.#failure !== undefined) return undefined;
    const control = (this.#control = connect(address.path))
      .setEncoding("latin1")
      .on("data", (text: string) => this.#read(text));
    if (this.#pending.size === 0) control.unref();
    const isConnected = await new Promise((resolve) => {
      control.once("connect", () => resolve(true)).once("close", () => resolve(false));
      control.on("close", () => this.#end("has ended"));
      control.on("error", (error: NodeJS.ErrnoException) => {
        if (error.syscall === "connect") this.#end(`cannot be reached: ${error.message}`);
      });
    });
    return isConnected === true ? address : undefined;
  }

  get isRunning(): boolean {
    return this.#failure === undefined;
  }

  spawn(request: SpawnRequest): Promise<Child> {
    return new Promise((resolve, reject) => {
      if (this.#failure !== undefined) throw this.#failure;
      const id = (this.#lastId = (this.#lastId + 1) >>> 0);
      const bytes = encodeRequest(id, request);
      const timer = this.#clock.after(START_TIMEOUT_MS, () => this.#kill());
      this.#pending.set(id, { request, channels: [], resolve, reject, timer });
      this.#control?.ref();
      this.#send(id, bytes).catch((error: unknown) => {
        this.#fail(id, new Error(`the spawner cannot be reached: ${errorText(error)}`));
      });
    });
  }

  async #send(id: number, bytes: Buffer): Promise<void> {
    const { path } = (await this.#address) ?? {};
    const pending = this.#pending.get(id);
    if (pending === undefined || path === undefined) return;
    const labels = pending.request.descriptors.flatMap((descriptor, fd) => {
      if (descriptor !== "channel") return [];
      const channel = connect({ path });
      pending.channels.push(channel);
      return writeLabel(channel, id, fd);
    });
    await Promise.all(labels);
    this.#control?.write(bytes);
  }

  #read(text: string): void {
    const lines = (this.#partialLine + text).split("\n");
    this.#partialLine = lines.pop() ?? "";
    for (const line of lines) {
      const [event, subject = "", first = "", second = ""] = line.split(" ");
      const number = Number(subject);
      const pending = this.#pending.get(number);
      if (event === "exited") this.#running.get(number)?.onExit();
      else if (pending === undefined) continue;
      else if (event === "forked") pending.process = { pid: Number(first), startTicks: second };
      else if (event === "started") this.#succeed(number, pending);
      else {
        const step = describeStep(pending.request, second);
        this.#fail(number, new Error(`${step}: ${describeErrno(first)}`));
      }
    }
  }

  #succeed(requestId: number, { process: id, channels, resolve }: Pending): void {
    if (id === undefined) return this.#fail(requestId, new Error("the new process was killed"));
    this.#take(requestId);
    let isAlive = true;
    const exited = new Promise<void>((resolveExit) => {
      const onExit = () => {
        isAlive = false;
        this.#running.delete(id.pid);
        // A socket with unread data would never close. The caller may not have the sockets yet.
        setImmediate(() => channels.forEach((channel) => channel.resume()));
        resolveExit();
      };
      this.#running.set(id.pid, { id, channels, onExit });
    });
    resolve({ id, channels, alive: () => isAlive, exited });
  }

  #take(id: number): Pending | undefined {
    const pending = this.#pending.get(id);
    pending?.timer.cancel();
    this.#pending.delete(id);
    if (this.#pending.size === 0) this.#control?.unref();
    return pending;
  }

  #fail(id: number, error: Error): void {
    const pending = this.#take(id);
    if (pending === undefined) return;
    for (const channel of pending.channels) channel.destroy();
    const reject = () => pending.reject(error);
    if (pending.process === undefined) reject();
    else endProcess(pending.process, this.#clock).then(reject, reject);
  }

  /** A spawner that is not ready yet ends by itself, because nobody connects to it. */
  #kill(): void {
    const isConnected = this.#control?.readyState === "open";
    this.#end(`did not respond within ${START_TIMEOUT_MS} ms`);
    // While its connection is open, no other process has its pid.
    if (isConnected)
      this.#address
        .then((address) => address && process.kill(address.pid, "SIGKILL"))
        .catch(() => undefined);
  }

  #end(reason: string): void {
    if (this.#failure !== undefined) return;
    this.#failure = new Error(`the spawner ${reason}`);
    this.#control?.destroy();
    for (const id of this.#pending.keys()) this.#fail(id, this.#failure);
    for (const running of this.#running.values()) pollForExit(running, this.#clock);
  }
}
