/**
 * Renews the timeouts of a server's sandboxes. The daemon cannot tell a suspended server from a
 * killed one. So it pauses the sandboxes of both, and deletes them only much later.
 */
import { type Clock, type SandboxInfo, findDeletionAt, isAppError } from "../../domain/index.ts";
import type { Client } from "../api/client.ts";
import type { StartRequest } from "../sandboxes/creation.ts";
import { changeSandbox } from "../sandboxes/lifecycle.ts";
import type { McpOptions } from "./options.ts";

const RENEWALS_PER_TIMEOUT = 10;

type Lifetime = Pick<StartRequest, "timeout_s" | "on_timeout" | "delete_after_s">;

export class SandboxTimeouts {
  readonly #clock: Clock;
  readonly #client: Client;
  readonly #options: McpOptions;
  /** By sandbox id. The time of day, because the monotonic clock stops in a suspended machine. */
  readonly #renewedAt = new Map<string, number>();
  readonly #pending = new Set<string>();
  /** By sandbox id. Calls that arrive together share one boot. */
  readonly #boots = new Map<string, Promise<unknown>>();
  /** Those of whose boot the agent has not heard yet. */
  readonly #booted = new Set<string>();
  #timer: { cancel(): void } | undefined;

  constructor(clock: Clock, client: Client, options: McpOptions) {
    this.#clock = clock;
    this.#client = client;
    this.#options = options;
    this.#renewAll();
  }

  /** Starts a sandbox that ends without this server, as far as its project and driver allow. */
  async start<T>(start: (lifetime: Lifetime) => Promise<T>): Promise<T> {
    const { pauseAfter, deleteAfter } = this.#options;
    const lifetime: Lifetime = {
      timeout_s: pauseAfter,
      on_timeout: "pause",
      delete_after_s: deleteAfter,
    };
    for (;;) {
      try {
        return await start(lifetime);
      } catch (error) {
        const hasShorterLimit =
          isAppError(error, "quota_exceeded") && error.meta["quota"] === "max_lifetime_s";
        if (hasShorterLimit && lifetime.timeout_s) delete lifetime.timeout_s;
        else if (isAppError(error, "driver_unsupported") && lifetime.on_timeout)
          delete lifetime.on_timeout;
        else throw error;
      }
    }
  }

  /** @param isNew false for a sandbox of another server, whose timeout may be nearly over */
  add(id: string, isNew = true): void {
    if (!this.#renewedAt.has(id)) this.#renewedAt.set(id, isNew ? this.#clock.now() : 0);
  }

  remove(id: string): void {
    this.#renewedAt.delete(id);
    this.#booted.delete(id);
  }

  /**
   * Resumes a paused sandbox, also one that the daemon is just pausing, and boots a stopped one.
   * @returns false if it stays stopped
   */
  async wake(sandbox: SandboxInfo): Promise<boolean> {
    const { sandbox_id: id } = sandbox;
    return this.#run(this.#isLate(id) ? await this.#extend(id).catch(() => sandbox) : sandbox);
  }

  /** Returns true once after this server has booted the sandbox. */
  takeBoot = (id: string): boolean => this.#booted.delete(id);

  close(): void {
    this.#timer?.cancel();
  }

  #isLate(id: string): boolean {
    const silentMs = this.#clock.now() - (this.#renewedAt.get(id) ?? Infinity);
    return silentMs > (this.#options.pauseAfter * 1_000) / 2;
  }

  #extend(id: string) {
    return this.#client.call("PUT /v1/sandboxes/{id}/timeout", {
      params: { id },
      body: { timeout_s: this.#options.pauseAfter },
    });
  }

  async #run({ sandbox_id: id, status, main }: SandboxInfo): Promise<boolean> {
    if (status === "PAUSED") await changeSandbox(this.#client, id, "resume", {});
    if (status !== "STOPPED") return true;
    // A user's container would run its command again.
    if (main !== undefined) return false;
    const boot =
      this.#boots.get(id) ??
      changeSandbox(this.#client, id, "start", {})
        .then(() => this.#booted.add(id))
        .finally(() => this.#boots.delete(id));
    this.#boots.set(id, boot);
    await boot;
    return true;
  }

  #isNearDeletion(sandbox: SandboxInfo): boolean {
    const leftMs = Date.parse(findDeletionAt(sandbox) ?? "") - this.#clock.now();
    return leftMs < ((sandbox.delete_after_s ?? 0) * 1_000) / 2;
  }

  async #renew(id: string): Promise<void> {
    const sentAt = this.#clock.now();
    const sandbox = await this.#extend(id).catch((error: unknown) => {
      // A stopped sandbox takes no timeout, and a project may allow none that long.
      if (!isAppError(error, "wrong_status") && !isAppError(error, "quota_exceeded")) throw error;
      return this.#client.call("GET /v1/sandboxes/{id}", { params: { id } });
    });
    // Somebody may have paused or stopped it on purpose, but not in order to lose it.
    if ((sandbox.status === "PAUSED" && this.#isLate(id)) || this.#isNearDeletion(sandbox))
      await this.#run(sandbox);
    if (this.#renewedAt.has(id)) this.#renewedAt.set(id, sentAt);
  }

  #renewAll(): void {
    const { pauseAfter, deleteAfter } = this.#options;
    const intervalMs = (Math.min(pauseAfter, deleteAfter) * 1_000) / RENEWALS_PER_TIMEOUT;
    // A suspended machine delays the timer, and its sandboxes stay paused until it fires.
    this.#timer = this.#clock.after(Math.min(intervalMs, 60_000), () => this.#renewAll());
    for (const id of this.#renewedAt.keys()) {
      if (this.#pending.has(id)) continue;
      this.#pending.add(id);
      // After a failure, the next renewal is still in time.
      void this.#renew(id)
        .catch(() => undefined)
        .finally(() => this.#pending.delete(id));
    }
  }
}
