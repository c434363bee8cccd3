/**
 * The daemon's side of the disk server (server.ts): starts it when a VM needs it, adopts the one
 * that another daemon has left, replaces it when it dies or hangs, and fetches what it lacks.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, open as openFile } from "node:fs";
import { open, readFile, readdir } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { Duplex } from "node:stream";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import {
  AppError,
  CHUNK_FOLDERS,
  backoffMs,
  describeImageWait,
  errorText,
  isNoFile,
  noneIfMissing,
  type ChunkSource,
  type Clock,
  type Log,
  type StartReads,
  withTimeLimit,
} from "../../domain/index.ts";
import { makeFolders } from "../../system/durable.ts";
import { connectUnix } from "../agent/unix-socket.ts";
import {
  endProcess,
  findProcesses,
  isAlive,
  type ProcessId,
} from "../../system/processes/process-id.ts";
import {
  SERVER_FILES,
  formatGuest,
  openChannel,
  type FromServer,
  type ToServer,
} from "./messages.ts";
import { stopAll, type WorkQueues } from "../../system/work/work-queues.ts";
import type { WorkQueue } from "../../system/work/work-queue.ts";

/** The server's name in the list of processes. */
export const SERVER_NAME = "templatecenter-disks";
const ENTRY = fileURLToPath(new URL("./main.js", import.meta.url));
/** Its buffers die young, and a small heap is collected quickly. */
const NODE_OPTIONS = ["--max-semi-space-size=2"];
/** As many reads may wait for the disk at once. */
const ENVIRONMENT = { UV_THREADPOOL_SIZE: "16" };

const PING_MS = 5_000;
/** Counted in periods, not in time, so that a stall of the daemon itself does not count. */
const MAX_UNANSWERED_PINGS = 4;
/** The cause for which a guest waits changes without a message from the server. */
const NOTE_MS = 250;
const START_MS = 30_000;
const RESTART = { firstMs: 20, maxMs: 5_000 };
/** A server that has lived this long is restarted without a pause. */
const STABLE_MS = 250;

export interface DiskServerDeps {
  readonly source: ChunkSource;
  readonly onStartReads?: (reads: StartReads) => void;
  /** Of the program. A server of another version is replaced. */
  readonly version: string;
  /** The compiled main.ts, for callers that run this file as TypeScript. */
  readonly entry?: string;
  readonly clock: Clock;
  readonly log: Log;
  readonly queues: WorkQueues;
}

interface Connection {
  readonly socket: Duplex;
  readonly send: (message: ToServer) => void;
}

/** The results of `DiskServer.note`, by pid. */
export type DiskNotes = ReadonlyMap<number, string | undefined>;

const openDescriptor = promisify(openFile);

/** Takes one step through libuv's pool, since each step wakes the main thread. */
async function createEmptyFile(path: string): Promise<void> {
  const create = () => openDescriptor(path, "w", 0o600);
  const descriptor = await create().catch(async (error: unknown) => {
    if (!isNoFile(error)) throw error;
    await makeFolders(dirname(path), 0o700);
    return create();
  });
  closeSync(descriptor);
}

export class DiskServer {
  readonly source: ChunkSource;
  readonly #deps: DiskServerDeps;
  readonly #dir: string;
  readonly #identity: string;
  readonly #closing = new AbortController();
  /** By digest: aborts the fetching for the guests of an artifact. */
  readonly #needs = new Map<string, AbortController>();
  /** The digest that each waiting VM reads, by pid. */
  #waiting = new Map<number, string>();
  /** The notes that the listeners have got, as JSON. */
  #reportedNotes = "[]";
  readonly #noteChecks: WorkQueue;
  readonly #starts: WorkQueue;
  readonly #noteListeners = new Set<(notes: DiskNotes) => void>();
  #connection: Promise<Connection> | undefined;
  #newestWarmVm: ProcessId | undefined;
  #unansweredPings = 0;
  /** Servers in a row that have ended soon after their start. */
  #earlyEnds = 0;
  #wasLost = false;
  #restarts = 0;
  /** Why the server is not running although guests need it. */
  #failure: string | undefined;

  constructor(deps: DiskServerDeps) {
    this.#deps = deps;
    this.source = deps.source;
    this.#dir = join(deps.source.dir, CHUNK_FOLDERS.server);
    this.#identity = `${deps.version} ${deps.source.dir}`;
    this.#starts = deps.queues.start({
      name: "disk-server",
      retry: RESTART,
      run: () => this.#startIfNeeded(),
    });
    this.#noteChecks = deps.queues.start({
      name: "disk-waits",
      run: () => this.#setWaiting(this.#waiting),
    });
  }

  status() {
    const [digest] = this.#waiting.values();
    const problem = this.#failure ?? (digest && this.source.problem(digest));
    return { waitingGuests: this.#waiting.size, restarts: this.#restarts, problem };
  }

  /** Takes over the VMs of another daemon, if there are any. */
  start(): void {
    this.#starts.add();
  }

  /** Starts the server ahead of a VM. It ends by itself if none comes. */
  warm(): void {
    this.#connect().catch(() => undefined);
  }

  /**
   * Keeps a server that runs from ending while this VM waits for an image, because the server's
   * start would add a fifth to the time of that VM's sandbox.
   */
  expect(vm: ProcessId): void {
    this.#newestWarmVm = vm;
  }

  async #expectsGuests(): Promise<boolean> {
    return this.#newestWarmVm !== undefined && isAlive(this.#newestWarmVm).catch(() => true);
  }

  /**
   * Serves the artifact to a QEMU that has just been started, until that process ends.
   * @throws AppError driver_unavailable
   */
  async attach({ pid, startTicks }: ProcessId, digest: string): Promise<void> {
    const guest = formatGuest({ pid, startTicks, digest });
    await createEmptyFile(join(this.#dir, SERVER_FILES.guests, guest));
    // The first server may be killed while it starts.
    const { send } = await this.#connect().catch(() => this.#connect());
    send({ kind: "attach", guest });
  }

  /** Describes what the VM waits for. Undefined while its reads are answered. */
  note(pid: number): string | undefined {
    const digest = this.#waiting.get(pid);
    return digest === undefined ? undefined : describeImageWait(this.source.problem(digest));
  }

  /** Reports the notes of all waiting VMs, now and after each change, until the result is called. */
  watchNotes(listener: (notes: DiskNotes) => void): () => void {
    listener(this.#listNotes());
    this.#noteListeners.add(listener);
    return () => void this.#noteListeners.delete(listener);
  }

  #listNotes = (): DiskNotes =>
    new Map([...this.#waiting.keys()].map((pid) => [pid, this.note(pid)]));

  #setWaiting(waiting: Map<number, string>): void {
    this.#waiting = waiting;
    if (waiting.size > 0) this.#noteChecks.addAfter(NOTE_MS);
    const notes = this.#listNotes();
    const text = JSON.stringify([...notes]);
    if (text === this.#reportedNotes) return;
    this.#reportedNotes = text;
    for (const listener of this.#noteListeners) listener(notes);
  }

  /** Leaves the server running while it has guests. */
  async close(): Promise<void> {
    this.#closing.abort(new AppError("daemon_draining", "the daemon is stopping"));
    void stopAll([this.#starts, this.#noteChecks]);
    const connection = await this.#connection?.catch(() => undefined);
    connection?.socket.destroy();
  }

  #connect(): Promise<Connection> {
    if (this.#connection !== undefined) return this.#connection;
    const connection = this.#adopt()
      .catch(() => this.#replace())
      .catch((cause: unknown) => {
        this.#connection = undefined;
        const text = `the disk server cannot be started: ${errorText(cause)}`;
        throw new AppError("driver_unavailable", text);
      });
    return (this.#connection = connection);
  }

  /** @throws Error unless a server of this version responds */
  async #adopt(): Promise<Connection> {
    const { clock } = this.#deps;
    this.#closing.signal.throwIfAborted();
    const socket = await connectUnix(join(this.#dir, SERVER_FILES.socket));
    return new Promise((resolve, reject) => {
      let connectedAt: number | undefined;
      const send = openChannel<FromServer, ToServer>(socket, (message) => {
        this.#unansweredPings = 0;
        if (connectedAt !== undefined) return this.#hear(message, send);
        if (message.kind !== "hello" || message.identity !== this.#identity) {
          return void socket.destroy();
        }
        connectedAt = clock.monotonic();
        this.#failure = undefined;
        resolve({ socket, send });
      });
      let timer: { cancel(): void } | undefined;
      const ping = () => {
        if (++this.#unansweredPings > MAX_UNANSWERED_PINGS) {
          return void this.#endServers().finally(() => socket.destroy());
        }
        timer = clock.after(PING_MS, ping);
        void this.#expectsGuests().then((expectsGuests) => send({ kind: "ping", expectsGuests }));
      };
      const onClose = () => {
        timer?.cancel();
        if (connectedAt === undefined) reject(new Error("it has not greeted"));
        else this.#onLost(clock.monotonic() - connectedAt);
      };
      this.#unansweredPings = 0;
      if (socket.destroyed) return onClose();
      socket.once("close", onClose);
      ping();
    });
  }

  async #endServers(): Promise<void> {
    const found = await findProcesses([this.source.dir], `${SERVER_NAME}\0`).catch(() => []);
    for (const { id } of found) await endProcess(id, this.#deps.clock);
  }

  async #replace(): Promise<Connection> {
    this.#closing.signal.throwIfAborted();
    await makeFolders(join(this.#dir, SERVER_FILES.guests), 0o700);
    // Two servers would share the guests, and only one would have the daemon.
    await this.#endServers();
    await this.#spawn();
    return this.#adopt();
  }

  async #spawn(): Promise<void> {
    const logPath = join(this.#dir, SERVER_FILES.log);
    const readOutput = async () =>
      (await readFile(logPath, "utf8").catch(() => "")).trim().slice(-2_000);
    const output = await readOutput();
    if (output !== "") this.#deps.log.warn("the last disk server has written an error", { output });
    const errors = await open(logPath, "w", 0o600);
    const args = [...NODE_OPTIONS, this.#deps.entry ?? ENTRY, this.source.dir, this.#identity];
    try {
      const child = spawn(process.execPath, args, {
        argv0: SERVER_NAME,
        cwd: this.#dir,
        detached: true,
        env: ENVIRONMENT,
        stdio: ["ignore", "pipe", errors.fd],
      });
      child.unref();
      const exited = once(child, "exit").then(async () => {
        throw new Error((await readOutput()) || "it has exited");
      });
      exited.catch(() => undefined);
      const started = Promise.race([exited, child.stdout && once(child.stdout, "data")]);
      const toError = () => new Error(`it did not start within ${START_MS / 1_000} s`);
      try {
        await withTimeLimit(started, { clock: this.#deps.clock, ms: START_MS, toError });
      } catch (error) {
        child.kill("SIGKILL");
        throw error;
      } finally {
        child.stdout?.destroy();
      }
    } finally {
      await errors.close();
    }
  }

  #onLost(livedMs: number): void {
    this.#connection = undefined;
    this.#earlyEnds = livedMs < STABLE_MS ? this.#earlyEnds + 1 : 0;
    for (const digest of [...this.#needs.keys()]) this.#dropNeeds(digest);
    this.#setWaiting(new Map());
    this.#wasLost = true;
    if (this.#earlyEnds === 0) this.#starts.hurry();
    else this.#starts.addAfter(backoffMs(RESTART, this.#earlyEnds));
  }

  async #startIfNeeded(): Promise<void> {
    try {
      const guests = await readdir(join(this.#dir, SERVER_FILES.guests)).catch(noneIfMissing);
      if (guests.length > 0) await this.#connect();
      if (guests.length > 0 && this.#wasLost) {
        this.#restarts++;
        this.#deps.log.warn("the disk server had ended, and was started again");
      }
      this.#wasLost = false;
      this.#failure = undefined;
    } catch (error) {
      this.#failure = errorText(error);
      throw error;
    }
  }

  #hear(message: FromServer, send: Connection["send"]): void {
    switch (message.kind) {
      case "need":
        return void this.#supply(message, send);
      case "unused":
        return this.#dropNeeds(message.digest);
      case "reading":
        return this.source.onGuest(message.digest);
      case "started":
        return this.#deps.onStartReads?.(message);
      case "waiting":
        return this.#setWaiting(new Map(message.guests.map(({ pid, digest }) => [pid, digest])));
      case "problem":
        return this.#deps.log.warn("a VM's disk is not served", {
          pid: message.pid,
          reason: message.text,
        });
      case "hello":
      case "pong":
        return;
    }
  }

  async #supply(need: Extract<FromServer, { kind: "need" }>, send: Connection["send"]) {
    const { digest, indexes, damaged } = need;
    const { clock, log } = this.#deps;
    const wanted = this.#needs.get(digest) ?? new AbortController();
    this.#needs.set(digest, wanted);
    const { signal } = wanted;
    try {
      await this.source.supply(digest, indexes, { signal, damaged });
    } catch (error) {
      if (signal.aborted) return;
      log.warn("chunks could not be supplied", { digest, reason: errorText(error) });
      // The server asks again at once.
      await clock.sleep(RESTART.maxMs, { signal }).catch(() => undefined);
    }
    send({ kind: "supplied", digest, indexes });
  }

  #dropNeeds(digest: string): void {
    this.#needs.get(digest)?.abort(new AppError("job_cancelled", "no guest waits any more"));
    this.#needs.delete(digest);
  }
}
