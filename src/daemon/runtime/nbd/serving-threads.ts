/**
 * Spreads the connections to VMs over threads. The main thread serves too, so that a few guests
 * neither wait for another thread nor pay for its memory. A thread that dies or hangs only loses
 * its connections: QEMU sends its unanswered reads again on the next one.
 */
import { Worker } from "node:worker_threads";
import { errorText, type CompactManifest } from "../../../domain/core.ts";
import { usableCores } from "../../host/effects/own-limits.ts";
import { realClock as clock } from "../../../system/clock.ts";
import type { FromServer, ServedGuest } from "./messages.ts";
import { ThreadServer, type FromThread, type ThreadSetup, type ToThread } from "./thread-server.ts";
import { RecordLocations } from "./record-locations.ts";

/** A thread serves about a gigabyte a second, so more would wait for the disk. */
const MAX_THREADS = 8;
/** Another thread starts when each has this many connections, ahead of the guest that needs it. */
const CONNECTIONS_PER_THREAD = 2;
/** These are counted in polls, not in time, so that a stall of the whole process does not count. */
const MAX_UNANSWERED_POLLS = 40;
const MAX_IDLE_POLLS = 20;
/** After a thread's death, the remaining threads take its guests for this long. */
const RESTART_MS = 5_000;

export interface ServingThreadsOptions {
  /** The chunk store's folder. */
  readonly dir: string;
  /** Gets the messages for the daemon that concern no single connection. */
  readonly report: (message: FromServer) => void;
  /** The compiled serving-thread.ts, for callers that run this file as TypeScript. */
  readonly entry?: string;
  readonly maxThreads?: number;
}

interface Connection {
  readonly guest: ServedGuest;
  readonly report: (message: FromServer) => void;
  readonly onClosed: (hasRead: boolean) => void;
}

interface Thread {
  /** Absent for the main thread. */
  readonly worker?: Worker;
  readonly send: (message: ToThread) => void;
  readonly connections: Map<number, Connection>;
  waiting: readonly number[];
  unansweredPolls: number;
  idlePolls: number;
}

const createThread = (parts: Pick<Thread, "worker" | "send">): Thread => ({
  ...parts,
  connections: new Map(),
  waiting: [],
  unansweredPolls: 0,
  idlePolls: 0,
});

export class ServingThreads {
  readonly #options: ServingThreadsOptions;
  readonly #setup: ThreadSetup;
  readonly #threads = new Set<Thread>();
  #lastId = 0;
  #diedAt = -Infinity;

  constructor(options: ServingThreadsOptions) {
    this.#options = options;
    this.#setup = { dir: options.dir, locations: new RecordLocations().memory };
    const server = new ThreadServer(this.#setup, (message) => this.#hear(main, message));
    const main = createThread({ send: (message) => server.hear(message) });
    this.#threads.add(main);
  }

  /**
   * Makes one connection to the VM, and serves it until it closes.
   * @param report gets the connection's messages for the daemon
   * @returns whether the VM has read on it
   */
  serve(guest: ServedGuest, manifest: CompactManifest, report: Connection["report"]) {
    const thread = [...this.#threads].reduce((best, one) =>
      one.connections.size < best.connections.size ? one : best,
    );
    const id = ++this.#lastId;
    return new Promise<boolean>((onClosed) => {
      thread.connections.set(id, { guest, report, onClosed });
      thread.send({ kind: "serve", id, guest, manifest });
      this.#addThreadIfNeeded();
    });
  }

  sendToAll(message: Extract<ToThread, { kind: "supplied" | "new-daemon" }>): void {
    for (const { send } of this.#threads) send(message);
  }

  /** Call this twice a second. @returns the guests that have waited long for a read */
  poll(): ServedGuest[] {
    for (const thread of this.#threads) {
      const isIdle = thread.connections.size === 0 && !this.#areBusy(thread);
      thread.idlePolls = isIdle ? thread.idlePolls + 1 : 0;
      if (thread.worker !== undefined && thread.idlePolls > MAX_IDLE_POLLS) this.#end(thread);
      else if (++thread.unansweredPolls > MAX_UNANSWERED_POLLS) this.#lose(thread, "it hung");
      else thread.send({ kind: "poll" });
    }
    return [...this.#threads].flatMap(({ waiting, connections }) =>
      waiting.flatMap((id) => connections.get(id)?.guest ?? []),
    );
  }

  #areBusy(except?: Thread): boolean {
    return [...this.#threads].every(
      (one) => one === except || one.connections.size >= CONNECTIONS_PER_THREAD,
    );
  }

  #addThreadIfNeeded(): void {
    const { entry, maxThreads = Math.min(MAX_THREADS, usableCores()) } = this.#options;
    if (this.#threads.size >= maxThreads || !this.#areBusy()) return;
    if (clock.monotonic() - this.#diedAt < RESTART_MS) return;
    let worker: Worker;
    try {
      const path = entry ?? new URL("./serving-thread.js", import.meta.url);
      worker = new Worker(path, { workerData: this.#setup, execArgv: [] });
    } catch {
      // The host's limit of threads is reached.
      this.#diedAt = clock.monotonic();
      return;
    }
    const thread = createThread({ worker, send: (message) => worker.postMessage(message) });
    this.#threads.add(thread);
    worker.on("message", (message: FromThread) => this.#hear(thread, message));
    worker.on("error", (error) => this.#lose(thread, errorText(error)));
    worker.once("exit", () => this.#lose(thread, "it has exited"));
    worker.unref();
  }

  #hear(thread: Thread, message: FromThread): void {
    switch (message.kind) {
      case "closed":
        thread.connections.get(message.id)?.onClosed(message.hasRead);
        return void thread.connections.delete(message.id);
      case "report":
        if (message.id === undefined) return this.#options.report(message.message);
        return thread.connections.get(message.id)?.report(message.message);
      case "waiting":
        thread.unansweredPolls = 0;
        thread.waiting = message.ids;
    }
  }

  #end(thread: Thread): void {
    this.#threads.delete(thread);
    void thread.worker?.terminate();
  }

  #lose(thread: Thread, reason: string): void {
    if (!this.#threads.has(thread)) return;
    this.#diedAt = clock.monotonic();
    this.#end(thread);
    for (const { guest, report, onClosed } of thread.connections.values()) {
      report({ kind: "problem", pid: guest.pid, text: `its thread is replaced: ${reason}` });
      onClosed(false);
    }
    thread.connections.clear();
  }
}
