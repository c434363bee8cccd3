import type { Caller } from "./roles.ts";

/** The caller, for the audit log and the log. */
export interface CallContext {
  readonly requestId: string;
  readonly actor: string;
  /** Limits what a caller with the role `use` may do. Absent for the daemon's own work. */
  readonly caller?: Caller;
  readonly signal?: AbortSignal;
  /** Longest wait for a registry that limits requests. */
  readonly maxWaitMs?: number | undefined;
  /**
   * A repeated request, with the same id and content, gets the active job of the first request
   * instead of a job of its own.
   */
  readonly joins?: boolean;
  /** The caller's own key, for a change that must recognize its repetition on every node. */
  readonly idempotencyKey?: string | undefined;
}
