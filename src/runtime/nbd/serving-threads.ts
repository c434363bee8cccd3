/**
 * Spreads the connections to VMs over threads. The main thread serves too, so that a few guests
 * neither wait for another thread nor pay for its memory. A thread that dies or hangs only loses
 * its connections: QEMU sends its unanswered reads again on the next one.
 */
import { errorText, type CompactManifest } from "../../domain/core.ts";
import { usableCores } from "../../system/processes/own-limits.ts";
import { realClock as clock } from "../../system/clock.ts";
import { startThread, type LinkedThread } from "../../system/threads/linked-thread.ts";
import type { ServedGuest } from "./messages.ts";
import { ThreadServer, type MainMethods, type Report, type ThreadSetup } from "./thread-server.ts";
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
  readonly report: Report;
  /** The compiled serving-thread.ts, for callers that run this file as TypeScript. */
  readonly entry?: string;
  readonly maxThreads?: number;
}

interface Thread extends LinkedThread<ThreadServer> {
  readonly guests: Set<ServedGuest>;
  /** The response to the last poll. */
  waitingPids: readonly number[];
  unansweredPolls: number;
  idlePolls: number;
}

export class ServingThreads {
  readonly #options: ServingThreadsOptions;
  readonly #setup: ThreadSetup;
  readonly #mainServer: ThreadServer;
  readonly #mainGuests = new Set<ServedGuest>();
  /** The threads besides the main thread. */
  readonly #threads = new Set<Thread>();
  #diedAt = -Infinity;

  constructor(options: ServingThreadsOptions) {
    this.#options = options;
    this.#setup = { dir: options.dir, locations: new RecordLocations().memory };
    this.#mainServer = new ThreadServer(this.#setup, options.report);
  }

  /**
   * Makes one connection to the VM, and serves it until it closes.
   * @param report gets the connection's messages for the daemon
   * @returns whether the VM has read on it
   */
  async serve(guest: ServedGuest, manifest: CompactManifest, report: Report): Promise<boolean> {
    const thread = this.#chooseThread();
    const guests = thread?.guests ?? this.#mainGuests;
    guests.add(guest);
    try {
      const serving = (thread?.remote ?? this.#mainServer).serve(guest, manifest, report);
      this.#addThreadIfNeeded();
      return await serving;
    } catch (error) {
      if (thread?.link.isCloseReason(error) !== true) throw error;
      const text = `its thread is replaced: ${errorText(error)}`;
      report({ kind: "problem", pid: guest.pid, text });
      return false;
    } finally {
      guests.delete(guest);
    }
  }

  onSupplied(digest: string, indexes: readonly number[]): void {
    this.#mainServer.onSupplied(digest, indexes);
    for (const { remote } of this.#threads) remote.onSupplied.notify(digest, indexes);
  }

  onNewDaemon(): void {
    this.#mainServer.onNewDaemon();
    for (const { remote } of this.#threads) remote.onNewDaemon.notify();
  }

  /** Call this twice a second. @returns the guests that have waited long for a read */
  poll(): ServedGuest[] {
    for (const thread of this.#threads) this.#pollThread(thread);
    const main = { guests: this.#mainGuests, waitingPids: this.#mainServer.listWaiting() };
    return [main, ...this.#threads].flatMap(({ guests, waitingPids }) =>
      [...guests].filter(({ pid }) => waitingPids.includes(pid)),
    );
  }

  #pollThread(thread: Thread): void {
    const isIdle = thread.guests.size === 0 && !this.#areBusy(thread);
    thread.idlePolls = isIdle ? thread.idlePolls + 1 : 0;
    if (thread.idlePolls > MAX_IDLE_POLLS) return this.#end(thread);
    if (++thread.unansweredPolls > MAX_UNANSWERED_POLLS) {
      // A thread that hangs in a system call does not exit, and its guests must not wait for that.
      thread.link.close(new Error("it hung"));
      return this.#lose(thread);
    }
    thread.remote.listWaiting().then(
      (pids) => {
        thread.unansweredPolls = 0;
        thread.waitingPids = pids;
      },
      () => undefined,
    );
  }

  /** Returns the thread with the fewest guests, or undefined for the main thread. */
  #chooseThread(): Thread | undefined {
    let best: Thread | undefined;
    for (const thread of this.#threads) {
      if (thread.guests.size < (best?.guests ?? this.#mainGuests).size) best = thread;
    }
    return best;
  }

  #areBusy(except?: Thread): boolean {
    return [{ guests: this.#mainGuests }, ...this.#threads].every(
      (thread) => thread === except || thread.guests.size >= CONNECTIONS_PER_THREAD,
    );
  }

  #addThreadIfNeeded(): void {
    const { entry, report, maxThreads = Math.min(MAX_THREADS, usableCores()) } = this.#options;
    if (1 + this.#threads.size >= maxThreads || !this.#areBusy()) return;
    if (clock.monotonic() - this.#diedAt < RESTART_MS) return;
    let started: LinkedThread<ThreadServer>;
    try {
      started = startThread(entry ?? new URL("./serving-thread.js", import.meta.url), {
        workerData: this.#setup,
        toExitError: (crash) => new Error(crash === undefined ? "it has exited" : errorText(crash)),
      });
    } catch {
      // The host's limit of threads is reached.
      this.#diedAt = clock.monotonic();
      return;
    }
    const thread: Thread = {
      ...started,
      guests: new Set(),
      waitingPids: [],
      unansweredPolls: 0,
      idlePolls: 0,
    };
    this.#threads.add(thread);
    thread.link.serve({ report } satisfies MainMethods);
    thread.worker.once("exit", () => this.#lose(thread)).unref();
  }

  #end(thread: Thread): void {
    this.#threads.delete(thread);
    void thread.worker.terminate();
  }

  #lose(thread: Thread): void {
    if (!this.#threads.has(thread)) return;
    this.#diedAt = clock.monotonic();
    this.#end(thread);
  }
}
