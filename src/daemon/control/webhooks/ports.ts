/** Interfaces between the parts of this folder, and to the host. */
import type { Outbox } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { WebhookTable } from "./webhook-table.ts";

/** The outboxes of one kind of subjects. */
export interface Outboxes {
  /** Other nodes write and deliver them too. */
  readonly isShared: boolean;
  subjects(): string[];
  /** Returns an empty outbox for an unknown subject. */
  get(subject: string): Outbox;
  /**
   * Changes an outbox durably, and returns it as it is then. `change` may be called several times.
   * It returns its argument to leave the outbox alone, and null to delete it.
   * @throws AppError no_quorum, catalog_degraded: the change may have happened
   */
  update(subject: string, change: (outbox: Outbox) => Outbox | null): Promise<Outbox>;
  /**
   * Returns how long this node leaves a piece of work to other nodes, so that few collide.
   * @param round each round begins with another node
   */
  turnMs(work: string, round?: number): number;
}

export interface Post {
  readonly url: string;
  /** The webhook's owner, whose settings limit the receiver's address. */
  readonly project?: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
}

export interface PostResult {
  /**
   * Absent if the receiver has accepted it. Never has the path of the address, or the response
   * body.
   */
  readonly error?: string;
  readonly retryAfterMs?: number | undefined;
}

export type DropReason = "attempts" | "overflow";

/** Counters by the webhook's name. */
export interface WebhookMeter {
  attempted(webhook: string, result: "delivered" | "failed"): void;
  dropped(webhook: string, reason: DropReason): void;
}

export interface WebhookDeps extends NodeDeps<"nodeId" | "clock" | "random" | "log" | "queues"> {
  readonly meter: WebhookMeter;
  /** Sends one request within `WEBHOOK_LIMITS.responseMs`. Never rejects. */
  readonly post: (request: Post) => Promise<PostResult>;
  /** The webhooks that this node knows now. */
  readonly webhooks: WebhookTable;
  /** Aborts when the daemon stops. */
  readonly stopping: AbortSignal;
}
