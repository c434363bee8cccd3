/** The main thread's side of one worker. Starts the thread when it is needed, also after its death. */
import { MessageChannel, type MessagePort } from "node:worker_threads";
import { AppError, isAppError, type Log, INTERRUPTED } from "../../../domain/index.ts";
import type { Remote } from "../../../system/threads/remote.ts";
import { ThreadLink } from "../../../system/threads/thread-link.ts";
import type { KeyUsers } from "../../disk/shared-locks.ts";
import { createNodeServices, type ServiceDeps } from "./node-services.ts";
import type { ServedDriver } from "./served-driver.ts";
import { UserCounts } from "./user-counts.ts";

export interface WorkerThread {
  /** Resolves when the thread does nothing any more, with the error that has ended it. */
  readonly exited: Promise<unknown>;
  end(): Promise<unknown>;
}

/**
 * Starts a thread that serves `{ vms: ServedDriver }` on the port.
 * @param link for the hypervisor's own messages to that thread
 * @param ended aborts when the thread has ended
 */
export type StartWorker = (
  port: MessagePort,
  link: ThreadLink,
  ended: AbortSignal,
) => { readonly thread: WorkerThread; readonly services: object };

export interface VmWorkerDeps extends ServiceDeps {
  readonly log: Log;
  readonly start: StartWorker;
  /** Called for each new thread, before any other call. */
  readonly onStart: (worker: VmWorker, remote: Remote<ServedDriver>) => void;
  /** Called when a thread has ended by itself. */
  readonly onDeath: (worker: VmWorker) => void;
}

interface Started {
  readonly thread: WorkerThread;
  readonly link: ThreadLink;
  readonly remote: Remote<ServedDriver>;
  readonly ended: AbortController;
}

const LOST = "a thread that runs VMs has ended: try again";

/** Whether a call has failed because its worker died. The call may have taken effect. */
export const isLostCall = (error: unknown): boolean => isAppError(error) && error.message === LOST;

/** A thread that ends uses nothing any more. */
function connectUsers({ locks }: Remote<ServedDriver>): KeyUsers {
  const counts = new UserCounts();
  locks.shareCounts.notify(counts.memory);
  return {
    isUsed: async (key) => counts.mayBeUsed(key) && locks.ownUsers.isUsed(key).catch(() => false),
    async awaitUsers(key) {
      if (counts.mayBeUsed(key)) await locks.ownUsers.awaitUsers(key).catch(() => undefined);
    },
  };
}

export class VmWorker {
  readonly index: number;
  /** The sandboxes that are assigned to this worker. */
  readonly sandboxes = new Set<string>();
  readonly #deps: VmWorkerDeps;
  #started: Started | undefined;
  #calls = 0;
  #closeReason: Error | undefined;

  constructor(index: number, deps: VmWorkerDeps) {
    this.index = index;
    this.#deps = deps;
  }

  get isStarted(): boolean {
    return this.#started !== undefined;
  }

  /** The number of calls of `use` that are under way. */
  get calls(): number {
    return this.#calls;
  }

  /**
   * Runs work at once, so that calls keep their order.
   * @throws AppError driver_unavailable if the thread ends meanwhile; daemon_draining
   */
  async use<T>(work: (remote: Remote<ServedDriver>) => Promise<T>): Promise<T> {
    if (this.#closeReason !== undefined) throw this.#closeReason;
    const { remote, ended } = (this.#started ??= this.#start());
    this.#calls++;
    try {
      return await work(remote);
    } catch (error) {
      if (!ended.signal.aborted || error !== ended.signal.reason) throw error;
      throw this.#closeReason ?? new AppError("driver_unavailable", LOST);
    } finally {
      this.#calls--;
    }
  }

  /** The present thread's driver. Starts no thread. */
  get remote(): Remote<ServedDriver> | undefined {
    return this.#started?.remote;
  }

  assign(sandboxId: string): void {
    this.sandboxes.add(sandboxId);
    this.remote?.assign.notify([sandboxId]);
  }

  unassign(sandboxId: string): void {
    this.sandboxes.delete(sandboxId);
    this.remote?.unassign.notify(sandboxId);
  }

  async close(options: { keepSandboxes: boolean }, reason: Error): Promise<void> {
    const started = this.#started;
    this.#closeReason = reason;
    if (started === undefined) return;
    try {
      await started.remote.close(options);
    } finally {
      await started.thread.end();
      this.#disconnect(started, reason);
    }
  }

  #start(): Started {
    const { log, content, locks, start, onStart, onDeath } = this.#deps;
    const [{ port1, port2 }, ended] = [new MessageChannel(), new AbortController()];
    const link = new ThreadLink(port1, (err) => log.error("a worker's report failed", { err }));
    const { thread, services } = start(port2, link, ended.signal);
    link.serve({ ...services, node: createNodeServices(this.#deps, ended.signal) });
    const { vms: remote } = link.connect<{ vms: ServedDriver }>();
    remote.assign.notify([...this.sandboxes]);
    const unwatch = content.watch((changes) => remote.applyContent.notify(changes));
    ended.signal.addEventListener("abort", unwatch);
    ended.signal.addEventListener("abort", locks.addThread(connectUsers(remote)));
    onStart(this, remote);
    const started = { thread, link, remote, ended };
    // Locks are freed only now, because a thread that is ending may still be changing files.
    void thread.exited.then((err) => {
      this.#disconnect(
        started,
        this.#closeReason ??
          new AppError("sandbox_unavailable", LOST, { meta: { reason: INTERRUPTED } }),
      );
      if (this.#closeReason !== undefined) return;
      log.error("a thread that runs VMs has ended; another one takes its sandboxes", { err });
      onDeath(this);
    });
    return started;
  }

  #disconnect({ link, ended }: Started, reason: Error): void {
    this.#started = undefined;
    ended.abort(reason);
    link.close(reason);
  }
}
