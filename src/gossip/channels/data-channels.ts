/**
 * Data channels: connections on which chunks travel directly between the disks of two members, in a
 * thread of their own (thread.ts). This file decides which peers may open one, and what is sent on
 * it.
 */
import { setMaxListeners } from "node:events";
import { Worker } from "node:worker_threads";
import {
  AppError,
  type ChunkManifest,
  type Clock,
  type Log,
  type PackTarget,
  type Random,
} from "../../domain/index.ts";
import { decodeFailure, encodeFailure, unreachable } from "../ports/failure.ts";
import type { PeerId } from "../ports/ports.ts";
import type {
  Call,
  ChunkFile,
  ChunkTable,
  Fetched,
  FromThread,
  Invitation,
  Outcome,
  ThreadError,
  ThreadOptions,
  ToThread,
} from "./messages.ts";

/** The thread exits after this long without connections, open files and calls. */
const IDLE_MS = 60_000;
const KEY_BYTES = 32;
/** Limits the thread's heap; buffers do not count. */
const THREAD_HEAP_MB = 64;

/** Appends the bytes of these chunks to the response, after its head. @throws errors of the disk */
export type Pack = (file: ChunkFile, indexes: readonly number[]) => Promise<ChunkTable>;
type Serve = (from: PeerId, body: Uint8Array, pack: Pack) => Promise<Uint8Array>;

/** Thrown when this node's disk refuses a chunk. */
export class DiskFault extends Error {
  readonly code: string | undefined;

  constructor({ message, code }: ThreadError) {
    super(message);
    this.code = code;
  }
}

export interface DataChannel {
  readonly isOpen: boolean;
  /**
   * Requests chunks, which are verified and written to the sink as they arrive.
   * @param options.requested indexes that the peer may send; absent: the peer chooses
   * @throws AppError peer_unreachable, what the peer's handler threw; DiskFault; the signal's
   * reason
   */
  fetch(
    body: Uint8Array,
    sink: ChunkSink,
    options: { requested?: readonly number[]; timeoutMs: number; signal: AbortSignal },
  ): Promise<Fetched>;
}

export interface ChunkSink {
  readonly number: number;
  /** False after its thread has died: nothing can be written through it any more. */
  readonly isOpen: boolean;
  /** Copies chunks from another file and verifies them. @throws DiskFault */
  copy(from: ChunkFile, pairs: readonly (readonly [number, number])[]): Promise<readonly Outcome[]>;
  /** Resolves when nothing is written any more. */
  close(): Promise<void>;
}

export interface DataChannels {
  /**
   * Returns what a peer needs to open a data channel to this node; undefined if this node has no
   * port for it.
   */
  invite(peer: PeerId): Promise<Omit<Invitation, "hosts"> | undefined>;
  /** @throws AppError peer_unreachable */
  connect(peer: PeerId, invitation: Invitation): Promise<DataChannel>;
  /** @param target the path of a file, or packs */
  open(target: string | PackTarget, manifest: ChunkManifest): Promise<ChunkSink>;
  /** Sets the handler for peers' requests, which returns the head of a swarm message. */
  serve(handler: Serve): void;
  /** Closes the data channels of a peer that is no longer a member. */
  drop(peer: PeerId): void;
  close(): Promise<void>;
}

export interface DataChannelsDeps extends ThreadOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** URL of the compiled thread. */
  readonly entry: URL;
}

export const createDataChannels = (deps: DataChannelsDeps): DataChannels =>
  new ThreadDataChannels(deps);

/** Offset of the port for data channels from the port of the members' own connections. */
const PORTS_APART = 10;

/**
 * Creates data channels on the host where members listen. Undefined when they are off, and when
 * this file runs as TypeScript (under vitest), where a thread could not load its entry.
 * @param options.p2p_listen multiaddr
 */
export function openDataChannels(
  options: Pick<DataChannelsDeps, "clock" | "random" | "log"> & {
    readonly p2p_listen: string;
    readonly swarm_port: number | "auto" | "off";
  },
): DataChannels | undefined {
  const { p2p_listen, swarm_port: wanted } = options;
  if (wanted === "off" || !import.meta.url.endsWith(".js")) return undefined;
  const [, , host = "", , port = "0"] = p2p_listen.split("/");
  const own = Number(port) === 0 ? 0 : Number(port) + PORTS_APART;
  // Another daemon on this host may have the port. Then any other port will do: invitations contain
  // it.
  const ports = wanted === "auto" ? [own, 0] : [wanted];
  return createDataChannels({
    ...options,
    host,
    ports,
    entry: new URL("./thread.js", import.meta.url),
  });
}

interface PendingRequest {
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: unknown) => void;
}

class ThreadDataChannels implements DataChannels {
  readonly #deps: DataChannelsDeps;
  readonly #calls = new Map<number, PendingRequest>();
  readonly #open = new Set<number>();
  readonly #sinks = new Map<number, string | PackTarget>();
  #worker: Worker | undefined;
  #port: Promise<number | undefined> = Promise.resolve(undefined);
  #connections = 0;
  #next = 1;
  #serve: Serve = () =>
    Promise.reject(new AppError("not_found", "no handler for data channel requests is set"));
  #usedAt = 0;
  #idle: { cancel(): void } | undefined;
  #closed = false;

  constructor(deps: DataChannelsDeps) {
    this.#deps = deps;
  }

  serve(handler: Serve): void {
    this.#serve = handler;
  }

  async invite(peer: PeerId): Promise<Omit<Invitation, "hosts"> | undefined> {
    this.#start();
    const port = await this.#port;
    if (port === undefined) return undefined;
    const { random } = this.#deps;
    const key = Buffer.from(random.bytes(KEY_BYTES)).toString("hex");
    const id = random.uuid();
    // The thread must know the key before the peer gets it.
    await this.#call({ kind: "invite", id, key, peer });
    return { port, id, key };
  }

  async connect(peer: PeerId, invitation: Invitation): Promise<DataChannel> {
    const channel = this.#next++;
    this.#open.add(channel);
    try {
      await this.#call({ kind: "connect", channel, invitation });
    } catch (error) {
      this.#open.delete(channel);
      throw unreachable(peer, "did not accept a data channel", error);
    }
    const open = this.#open;
    return {
      get isOpen() {
        return open.has(channel);
      },
      fetch: (body, sink, options) => this.#fetch(peer, channel, body, sink, options),
    };
  }

  async open(wanted: string | PackTarget, manifest: ChunkManifest): Promise<ChunkSink> {
    const sink = this.#next++;
    this.#sinks.set(sink, wanted);
    const target = typeof wanted === "string" ? wanted : wanted.ticket;
    try {
      await this.#call({ kind: "open", sink, manifest, target });
    } catch (error) {
      this.#sinks.delete(sink);
      throw error;
    }
    const sinks = this.#sinks;
    return {
      number: sink,
      get isOpen() {
        return sinks.has(sink);
      },
      copy: async (from, pairs) =>
        (await this.#call({ kind: "copy", sink, from, pairs })) as readonly Outcome[],
      close: async () => {
        if (!sinks.has(sink)) return;
        await this.#call({ kind: "close", sink }).finally(() => sinks.delete(sink));
      },
    };
  }

  drop(peer: PeerId): void {
    this.#post({ kind: "drop", peer });
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#idle?.cancel();
    await this.#worker?.terminate();
  }

  async #fetch(
    peer: PeerId,
    channel: number,
    body: Uint8Array,
    sink: ChunkSink,
    { requested, timeoutMs, signal }: Parameters<DataChannel["fetch"]>[2],
  ): Promise<Fetched> {
    signal.throwIfAborted();
    let settle: (error: unknown) => void = () => undefined;
    const cut = new Promise<never>((_, reject) => (settle = reject));
    const onAbort = () => settle(signal.reason);
    // Each request of a fetch adds a listener, and there may be many at once.
    setMaxListeners(0, signal);
    signal.addEventListener("abort", onAbort, { once: true });
    const timer = this.#deps.clock.after(timeoutMs, () => {
      // Closes the data channel, because anything that still arrives on it is too late.
      this.#post({ kind: "hang_up", channel });
      settle(unreachable(peer, `did not respond within ${timeoutMs} ms`));
    });
    const message = { kind: "fetch", channel, sink: sink.number, body, requested } as const;
    try {
      return (await Promise.race([this.#call(message), cut])) as Fetched;
    } catch (error) {
      if (error instanceof ChannelError) throw error.toAppError(peer);
      throw error;
    } finally {
      timer.cancel();
      signal.removeEventListener("abort", onAbort);
    }
  }

  /* ---- the thread ---------------------------------------------------------------------------- */

  #start(): Worker {
    if (this.#closed) throw new AppError("daemon_draining", "the daemon is stopping");
    this.#usedAt = this.#deps.clock.monotonic();
    if (this.#worker !== undefined) return this.#worker;
    const { entry, host, ports, log } = this.#deps;
    const options: ThreadOptions = { host, ports };
    const worker = new Worker(entry, {
      workerData: options,
      resourceLimits: { maxOldGenerationSizeMb: THREAD_HEAP_MB },
      name: "lanes",
      execArgv: [],
    });
    worker.unref();
    this.#worker = worker;
    let ready: (port: number | undefined) => void = () => undefined;
    this.#port = new Promise((resolve) => (ready = resolve));
    worker.on("message", (message: FromThread) => {
      if (message.kind !== "ready") return this.#hear(message);
      const { port, reason } = message;
      if (port === undefined) log.warn("no port for data channels", { host, ports, reason });
      ready(port);
    });
    worker.on("error", (err) => log.error("the data channel thread failed", { err }));
    worker.once("exit", () => {
      ready(undefined);
      this.#ended(worker);
    });
    this.#endWhenIdle();
    return worker;
  }

  #ended(worker: Worker): void {
    if (this.#worker !== worker) return;
    this.#worker = undefined;
    this.#connections = 0;
    this.#open.clear();
    this.#sinks.clear();
    const waiting = [...this.#calls.values()];
    this.#calls.clear();
    const error = new ChannelError({
      reason: "channel",
      message: "the data channel thread has exited",
    });
    for (const { reject } of waiting) reject(error);
  }

  #endWhenIdle(): void {
    const { clock } = this.#deps;
    this.#idle?.cancel();
    this.#idle = clock.after(IDLE_MS, () => {
      const isUsed =
        this.#connections + this.#open.size + this.#sinks.size + this.#calls.size > 0 ||
        clock.monotonic() - this.#usedAt < IDLE_MS / 2;
      if (isUsed) return this.#endWhenIdle();
      const worker = this.#worker;
      this.#worker = undefined;
      void worker?.terminate();
    });
  }

  /** Sends a message to the thread if it runs; a new thread would have no use for it. */
  #post(message: ToThread): void {
    this.#worker?.postMessage(message);
  }

  /** @throws ChannelError, DiskFault */
  async #call(message: Call): Promise<unknown> {
    const worker = this.#start();
    const call = this.#next++;
    return new Promise((resolve, reject) => {
      this.#calls.set(call, { resolve, reject });
      worker.postMessage({ ...message, call } satisfies ToThread);
    });
  }

  #hear(message: Exclude<FromThread, { kind: "ready" }>): void {
    switch (message.kind) {
      case "done":
        this.#calls.get(message.call)?.resolve(message.result);
        return void this.#calls.delete(message.call);
      case "failed": {
        const { call, error } = message;
        const thrown = error.reason === "disk" ? new DiskFault(error) : new ChannelError(error);
        this.#calls.get(call)?.reject(thrown);
        return void this.#calls.delete(call);
      }
      case "entries": {
        const target = this.#sinks.get(message.sink);
        if (typeof target === "object") target.onEntries(message.entries);
        return;
      }
      case "channel_closed":
        return void this.#open.delete(message.channel);
      case "connections":
        this.#connections = message.count;
        return;
      case "request":
        return void this.#respond(message);
    }
  }

  async #respond({
    requestId,
    peer,
    body,
  }: Extract<FromThread, { kind: "request" }>): Promise<void> {
    const pack: Pack = async (file, indexes) => {
      const table = await this.#call({ kind: "pack", requestId, file, indexes });
      return table as ChunkTable;
    };
    try {
      const head = await this.#serve(peer, body, pack);
      this.#post({ kind: "respond", requestId, head });
    } catch (error) {
      this.#post({ kind: "refuse", requestId, body: encodeFailure(error) });
    }
  }
}

/** An error of the data channel or the peer, not of this node's disk. */
class ChannelError extends Error {
  readonly #error: ThreadError;

  constructor(error: ThreadError) {
    super(error.message);
    this.#error = error;
  }

  toAppError(peer: PeerId): AppError {
    const { body, message } = this.#error;
    return body === undefined ? unreachable(peer, message, this) : decodeFailure(peer, body);
  }
}
