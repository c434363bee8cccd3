/**
 * Data channels: connections on which chunks travel directly between the disks of two members, in a
 * thread of their own (thread.ts). This file decides which peers may open one, and what is sent on
 * it.
 */
import {
  AppError,
  errorText,
  withTimeLimit,
  type ChunkManifest,
  type Clock,
  type Log,
  type PackTarget,
  type Random,
} from "../../domain/index.ts";
import { startThread, type LinkedThread } from "../../system/threads/linked-thread.ts";
import type { Remote } from "../../system/threads/remote.ts";
import { decodeFailure, encodeFailure, unreachable } from "../ports/failure.ts";
import type { PeerId } from "../ports/ports.ts";
import type {
  ChunkFile,
  Fetched,
  Invitation,
  MainMethods,
  Outcome,
  Pack,
  Reply,
  ThreadOptions,
} from "./messages.ts";
import type { ThreadMethods } from "./thread.ts";

/** The thread exits after this long without connections, open files and calls. */
const IDLE_MS = 60_000;
const KEY_BYTES = 32;
/** Limits the thread's heap; buffers do not count. */
const THREAD_HEAP_MB = 64;

type Thread = LinkedThread<ThreadMethods>;
type Serve = (from: PeerId, body: Uint8Array, pack: Pack) => Promise<Uint8Array>;

/** Thrown when this node's disk refuses a chunk. */
export class DiskFault extends Error {
  readonly code: string | undefined;

  constructor({ message, code }: Pick<NodeJS.ErrnoException, "message" | "code">) {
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

class ThreadDataChannels implements DataChannels {
  readonly #deps: DataChannelsDeps;
  readonly #open = new Set<number>();
  readonly #sinks = new Map<number, string | PackTarget>();
  #thread: Thread | undefined;
  #port: Promise<number | undefined> = Promise.resolve(undefined);
  #connections = 0;
  #openCalls = 0;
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
    await this.#call((remote) => remote.invite(id, key, peer));
    return { port, id, key };
  }

  async connect(peer: PeerId, invitation: Invitation): Promise<DataChannel> {
    const channel = this.#next++;
    this.#open.add(channel);
    try {
      await this.#call((remote) => remote.openChannel(channel, invitation));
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
      await this.#call((remote) => remote.openSink(sink, target, manifest));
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
      copy: (from, pairs) => this.#call((remote) => remote.copy(sink, from, pairs)),
      close: async () => {
        if (!sinks.has(sink)) return;
        await this.#call((remote) => remote.closeSink(sink)).finally(() => sinks.delete(sink));
      },
    };
  }

  drop(peer: PeerId): void {
    this.#thread?.remote.drop.notify(peer);
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#idle?.cancel();
    await this.#thread?.worker.terminate();
  }

  async #fetch(
    peer: PeerId,
    channel: number,
    body: Uint8Array,
    sink: ChunkSink,
    { requested, timeoutMs, signal }: Parameters<DataChannel["fetch"]>[2],
  ): Promise<Fetched> {
    signal.throwIfAborted();
    const toError = () => {
      // Closes the data channel, because anything that still arrives on it is too late.
      this.#thread?.remote.closeChannel.notify(channel);
      return unreachable(peer, `did not respond within ${timeoutMs} ms`);
    };
    const limit = { clock: this.#deps.clock, ms: timeoutMs, signal, toError };
    try {
      return await withTimeLimit(
        this.#call((remote) => remote.fetchChunks(channel, sink.number, body, requested)),
        limit,
      );
    } catch (error) {
      if (error instanceof ChannelError) throw error.toAppError(peer);
      throw error;
    }
  }

  /* ---- the thread ---------------------------------------------------------------------------- */

  #start(): Thread {
    if (this.#closed) throw new AppError("daemon_draining", "the daemon is stopping");
    this.#usedAt = this.#deps.clock.monotonic();
    if (this.#thread !== undefined) return this.#thread;
    const { entry, host, ports, log } = this.#deps;
    const thread = startThread<ThreadMethods>(entry, {
      name: "lanes",
      resourceLimits: { maxOldGenerationSizeMb: THREAD_HEAP_MB },
      toExitError: () => new Error("the data channel thread has exited"),
    });
    this.#thread = thread;
    const { worker, link, remote } = thread;
    const own: MainMethods = {
      respond: (peer, body, pack) => this.#respond(thread, peer, body, pack),
      onEntries: (sink, entries) => {
        const target = this.#sinks.get(sink);
        if (typeof target === "object") target.onEntries(entries);
      },
      onChannelClosed: (channel) => this.#open.delete(channel),
      onConnections: (count) => (this.#connections = count),
    };
    link.serve(own);
    this.#port = remote.listen({ host, ports }).catch((error: unknown) => {
      if (!link.isCloseReason(error))
        log.warn("no port for data channels", { host, ports, reason: errorText(error) });
      return undefined;
    });
    worker.on("error", (err) => log.error("the data channel thread failed", { err }));
    worker.once("exit", () => this.#ended(thread));
    this.#endWhenIdle();
    return thread;
  }

  #ended(thread: Thread): void {
    if (this.#thread !== thread) return;
    this.#thread = undefined;
    this.#connections = 0;
    this.#open.clear();
    this.#sinks.clear();
  }

  #endWhenIdle(): void {
    const { clock } = this.#deps;
    this.#idle?.cancel();
    this.#idle = clock.after(IDLE_MS, () => {
      const isUsed =
        this.#connections + this.#open.size + this.#sinks.size + this.#openCalls > 0 ||
        clock.monotonic() - this.#usedAt < IDLE_MS / 2;
      if (isUsed) return this.#endWhenIdle();
      void this.#thread?.worker.terminate();
      this.#thread = undefined;
    });
  }

  /** @throws ChannelError, DiskFault */
  async #call<T>(call: (remote: Remote<ThreadMethods>) => Promise<T>): Promise<T> {
    const { remote } = this.#start();
    this.#openCalls++;
    try {
      return await call(remote);
    } catch (thrown) {
      const error = thrown as Error;
      if (error.name !== "DiskFault") throw new ChannelError(error);
      throw new DiskFault(error.cause instanceof Error ? error.cause : error);
    } finally {
      this.#openCalls--;
    }
  }

  async #respond({ link }: Thread, peer: PeerId, body: Uint8Array, pack: Pack): Promise<Reply> {
    this.#usedAt = this.#deps.clock.monotonic();
    const packWhileOpen: Pack = (file, indexes) =>
      pack(file, indexes).catch((error: unknown) => {
        // The handler would take the thread's exit for damage of the file.
        if (link.isCloseReason(error)) return [];
        throw error;
      });
    try {
      return { head: await this.#serve(peer, body, packWhileOpen) };
    } catch (error) {
      return { failure: encodeFailure(error) };
    }
  }
}

/** An error of the data channel or the peer, not of this node's disk. */
class ChannelError extends Error {
  /** The peer's own error, still encoded (`PeerError`). */
  readonly #body: Uint8Array | undefined;

  constructor({ message, body }: { message: string; body?: Uint8Array }) {
    super(message);
    this.#body = body;
  }

  toAppError(peer: PeerId): AppError {
    const body = this.#body;
    return body === undefined ? unreachable(peer, this.message, this) : decodeFailure(peer, body);
  }
}
