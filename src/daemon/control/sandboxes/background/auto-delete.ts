/** Deletes the sandboxes of this node whose `delete_when` has come true. */
import {
  CLIENT_GONE_MS,
  isAppError,
  type EventService,
  isPausedForSuspension,
  needsClient,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import type { WorkQueue } from "../../../../system/work/work-queue.ts";
import type { Sandboxes } from "../sandboxes.ts";

/** A suspension ends the clients of its project, so a person has to attach again. */
const AFTER_SUSPENSION_MS = 60 * 60_000;

export interface AutoDeleteDeps extends NodeDeps<"queues" | "clock" | "projectSuspensions"> {
  /** Resolves when this node knows of the suspensions that the other members know. */
  readonly awaitSuspensions?: (info: SandboxInfo) => Promise<void>;
  readonly sandboxes: Pick<Sandboxes, "list" | "remove" | "update">;
  readonly hub: Pick<EventService, "subscribe">;
}

/** The client of a sandbox's main command. */
export interface MainClient {
  /** The command has got the end of its input, and so can finish without the client. */
  endInput(): void;
  /** @param how.mayReturn the client has only lost its connection */
  detach(how?: { readonly mayReturn: boolean }): void;
}

const hasEnded = ({ status, stop_keeps }: SandboxInfo): boolean =>
  status === "STOPPED" && stop_keeps !== true;

export class AutoDelete {
  readonly #deps: AutoDeleteDeps;
  readonly #sandboxes: AutoDeleteDeps["sandboxes"];
  readonly #attached = new Map<string, Set<object>>();
  /** The `project_resumed_at` of each sandbox when its last client came. */
  readonly #attachedAfter = new Map<string, string | undefined>();
  /** The sandboxes whose client has said that it leaves, or has ended. */
  readonly #left = new Set<string>();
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

  /** Notes the client of a sandbox's main command. Undefined if the sandbox does not depend on it. */
  attach(sandboxId: string): MainClient | undefined {
    if (this.#find(sandboxId)?.delete_when !== "detached") return undefined;
    this.#left.delete(sandboxId);
    // A client's new connection may come before the end of its lost one is noticed.
    const [connection, all] = [{}, this.#attached.get(sandboxId) ?? new Set<object>()];
    this.#attached.set(sandboxId, all.add(connection));
    this.#attachedAfter.set(sandboxId, this.#find(sandboxId)?.project_resumed_at);
    this.#queue.forget(sandboxId);
    this.#check(sandboxId);
    return {
      endInput: () => void this.#noteEndOfInput(sandboxId),
      detach: (how) => {
        if (this.#attached.get(sandboxId)?.delete(connection) !== true || all.size > 0) return;
        this.#attached.delete(sandboxId);
        if (how?.mayReturn !== true) this.#left.add(sandboxId);
        this.#schedule(sandboxId, this.#left.has(sandboxId) ? 0 : CLIENT_GONE_MS);
      },
    };
  }

  async #noteEndOfInput(id: string): Promise<void> {
    if (this.#find(id)?.main?.runs_unattended === true) return;
    await this.#sandboxes
      .update(id, ({ info }) => ({ fields: { main: { ...info.main, runs_unattended: true } } }))
      // The sandbox then ends as if its input were still open.
      .catch(() => undefined);
  }

  async #delete(id: string): Promise<void> {
    const before = this.#find(id);
    // The end of the command stops the sandbox, which is then checked again.
    if (before !== undefined && !hasEnded(before) && !this.#isDeserted(before)) return;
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
    const info = this.#find(sandboxId);
    if (info?.delete_when === undefined) {
      // A later sandbox may get the same id.
      this.#attached.delete(sandboxId);
      this.#attachedAfter.delete(sandboxId);
      this.#left.delete(sandboxId);
      this.#queue.forget(sandboxId);
    } else if (hasEnded(info)) this.#schedule(sandboxId, 0);
    else if (this.#isDeserted(info) && info.status !== "STARTING")
      this.#schedule(sandboxId, CLIENT_GONE_MS);
  }

  /** The client has left, or is absent although the command cannot finish without it. */
  #isDeserted(info: SandboxInfo): boolean {
    const { sandbox_id: id } = info;
    return !this.#attached.has(id) && (this.#left.has(id) || needsClient(info));
  }

  /** A second run could delete a new sandbox with the same id. */
  #schedule(sandboxId: string, afterMs: number): void {
    if (this.#queue.running(sandboxId) === undefined) this.#queue.addAfter(afterMs, sandboxId);
  }
}
