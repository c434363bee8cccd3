/** Deletes the sandboxes of this node whose `delete_when` has come true. */
import {
  errorText,
  isAppError,
  type Clock,
  type EventService,
  type Log,
} from "../../../domain/index.ts";
import type { Sandboxes } from "./sandboxes.ts";

/** Time that a client has from the sandbox's start until it starts the main command. */
const ATTACH_MS = 60_000;
const RETRY_MS = 10_000;

export interface AutoDeleteDeps {
  readonly sandboxes: Pick<Sandboxes, "list" | "remove">;
  readonly hub: Pick<EventService, "subscribe">;
  readonly clock: Clock;
  readonly log: Log;
}

export class AutoDelete {
  readonly #deps: AutoDeleteDeps;
  readonly #attached = new Set<string>();
  readonly #timers = new Map<string, { cancel(): void }>();
  readonly #unsubscribe: () => void;
  #isClosed = false;

  /** Create it after the sandboxes were recovered. Their clients went with the last daemon. */
  constructor(deps: AutoDeleteDeps) {
    this.#deps = deps;
    this.#unsubscribe = deps.hub.subscribe(({ type, subject, node_id }) => {
      if (type === "sandbox" && node_id === undefined) this.#check(subject);
    });
    for (const { sandbox_id } of deps.sandboxes.list()) this.#check(sandbox_id);
  }

  /**
   * Notes the client of a sandbox's main command.
   * @returns the function to call when the client has disconnected
   */
  attach(sandboxId: string): () => void {
    if (this.#find(sandboxId)?.delete_when !== "detached") return () => undefined;
    this.#attached.add(sandboxId);
    this.#cancel(sandboxId);
    return () => {
      if (this.#attached.delete(sandboxId)) this.#schedule(sandboxId, 0);
    };
  }

  close(): void {
    this.#isClosed = true;
    this.#unsubscribe();
    for (const sandboxId of this.#timers.keys()) this.#cancel(sandboxId);
  }

  #find(sandboxId: string) {
    return this.#deps.sandboxes.list([sandboxId])[0];
  }

  #check(sandboxId: string): void {
    const info = this.#find(sandboxId);
    if (info?.delete_when === undefined) {
      // A later sandbox may get the same id.
      this.#attached.delete(sandboxId);
      return this.#cancel(sandboxId);
    }
    if (info.status === "STOPPED") return this.#schedule(sandboxId, 0);
    const awaitsClient = info.delete_when === "detached" && !this.#attached.has(sandboxId);
    if (awaitsClient && info.status !== "STARTING" && !this.#timers.has(sandboxId)) {
      this.#schedule(sandboxId, ATTACH_MS);
    }
  }

  #cancel(sandboxId: string): void {
    this.#timers.get(sandboxId)?.cancel();
    this.#timers.delete(sandboxId);
  }

  #schedule(sandboxId: string, afterMs: number): void {
    this.#cancel(sandboxId);
    if (this.#isClosed) return;
    const timer = this.#deps.clock.after(afterMs, () => void this.#delete(sandboxId));
    this.#timers.set(sandboxId, timer);
  }

  async #delete(sandboxId: string): Promise<void> {
    const { sandboxes, log } = this.#deps;
    try {
      await sandboxes.remove(sandboxId, "the node, because of delete_when");
    } catch (error) {
      if (isAppError(error, "sandbox_not_found")) return;
      const fields = { sandbox_id: sandboxId, reason: errorText(error) };
      log.warn("a sandbox with delete_when could not be deleted yet", fields);
      this.#schedule(sandboxId, RETRY_MS);
    }
  }
}
