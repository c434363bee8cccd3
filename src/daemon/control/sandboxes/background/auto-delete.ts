/** Deletes the sandboxes of this node whose `delete_when` has come true. */
import {
  isAppError,
  type EventService,
  isPausedForSuspension,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import type { WorkQueue } from "../../../work/work-queue.ts";
import type { Sandboxes } from "../sandboxes.ts";

/** Time that a client has from the sandbox's start until it starts the main command, or to reconnect. */
const ATTACH_MS = 60_000;
/** A suspension ends the clients of its project, so a person has to attach again. */
const AFTER_SUSPENSION_MS = 60 * 60_000;

export interface AutoDeleteDeps extends NodeDeps<"queues" | "clock" | "projectSuspensions"> {
  /** Resolves when this node knows of the suspensions that the other members know. */
  readonly awaitSuspensions?: (info: SandboxInfo) => Promise<void>;
  readonly sandboxes: Pick<Sandboxes, "list" | "remove">;
  readonly hub: Pick<EventService, "subscribe">;
}

export class AutoDelete {
  readonly #deps: AutoDeleteDeps;
  readonly #sandboxes: AutoDeleteDeps["sandboxes"];
  readonly #attached = new Map<string, Set<object>>();
  /** The `project_resumed_at` of each sandbox when its last client came. */
  readonly #attachedAfter = new Map<string, string | undefined>();
  readonly #queue: WorkQueue;

  constructor(deps: AutoDeleteDeps) {
    const { sandboxes, hub, queues } = (this.#deps = deps);
    this.#sandboxes = sandboxes;
    this.#queue = queues.create({
      name: "sandbox-auto-delete",
      concurrency: Infinity,
      watch: () => [
        hub.subscribe(({ type, subject, node_id }) => {
          if (type === "sandbox" && node_id === undefined) this.#check(subject);
        }),
      ],
      isDue: (id) => this.#find(id)?.delete_when !== undefined,
      run: (id) => this.#delete(id),
    });
  }

  /**
   * Call this after the sandboxes were recovered. Their clients have lost their connections with the
   * previous daemon.
   */
  start(): WorkQueue {
    this.#queue.start();
    for (const { sandbox_id } of this.#sandboxes.list()) this.#check(sandbox_id);
    return this.#queue;
  }

  /**
   * Notes the client of a sandbox's main command.
   * @returns the function to call when the client has disconnected
   */
  attach(sandboxId: string): (how?: { readonly mayReturn: boolean }) => void {
    if (this.#find(sandboxId)?.delete_when !== "detached") return () => undefined;
    // A client's new connection may come before the end of its lost one is noticed.
    const [connection, all] = [{}, this.#attached.get(sandboxId) ?? new Set<object>()];
    this.#attached.set(sandboxId, all.add(connection));
    this.#attachedAfter.set(sandboxId, this.#find(sandboxId)?.project_resumed_at);
    this.#queue.forget(sandboxId);
    this.#check(sandboxId);
    return (how) => {
      if (this.#attached.get(sandboxId)?.delete(connection) !== true || all.size > 0) return;
      this.#attached.delete(sandboxId);
      this.#schedule(sandboxId, how?.mayReturn === true ? ATTACH_MS : 0);
    };
  }

  async #delete(id: string): Promise<void> {
    const before = this.#find(id);
    if (before?.project !== undefined) {
      await this.#deps.awaitSuspensions?.(before);
      const info = this.#find(id);
      if (info?.created_at !== before.created_at) return;
      // The resume changes the sandbox, which is then checked again.
      if (this.#deps.projectSuspensions?.holds(info) === true || isPausedForSuspension(info))
        return;
      if (before.status !== "STOPPED" && info.status !== "STOPPED") {
        if (this.#attached.has(id)) return;
        const leftMs = this.#timeToReturnMs(info);
        if (leftMs > 0) return this.#queue.addAfter(leftMs, id);
      }
    }
    await this.#sandboxes.remove(id, "the node, because of delete_when").catch((error: unknown) => {
      if (!isAppError(error, "sandbox_not_found")) throw error;
    });
  }

  #timeToReturnMs({ sandbox_id, project_resumed_at: at }: SandboxInfo): number {
    if (at === undefined || at === this.#attachedAfter.get(sandbox_id)) return 0;
    return AFTER_SUSPENSION_MS - Math.max(0, this.#deps.clock.now() - Date.parse(at));
  }

  #find(sandboxId: string) {
    return this.#sandboxes.list([sandboxId])[0];
  }

  #check(sandboxId: string): void {
    const { delete_when, status, stop_keeps } = this.#find(sandboxId) ?? {};
    const awaitsClient = delete_when === "detached" && !this.#attached.has(sandboxId);
    if (delete_when === undefined) {
      // A later sandbox may get the same id.
      this.#attached.delete(sandboxId);
      this.#attachedAfter.delete(sandboxId);
      this.#queue.forget(sandboxId);
    } else if (status === "STOPPED" && stop_keeps !== true) this.#schedule(sandboxId, 0);
    else if (awaitsClient && status !== "STARTING") this.#schedule(sandboxId, ATTACH_MS);
  }

  /** A second run could delete a new sandbox with the same id. */
  #schedule(sandboxId: string, afterMs: number): void {
    if (this.#queue.running(sandboxId) === undefined) this.#queue.addAfter(afterMs, sandboxId);
  }
}
