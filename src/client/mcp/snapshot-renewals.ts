/** Renews the expiry of a server's snapshots, so that it runs out only after the server's end. */
import { type Clock, isAppError } from "../../domain/index.ts";
import type { Client } from "../api/client.ts";

const RENEWALS_PER_EXPIRY = 10;
/** Bounds the delay after a suspension of the machine, and after a failure. */
const MAX_CHECK_MS = 60_000;

export class SnapshotRenewals {
  readonly #clock: Clock;
  readonly #client: Client;
  /** By snapshot id. */
  readonly #timers = new Map<string, { cancel(): void }>();
  #isClosed = false;

  constructor(clock: Clock, client: Client) {
    this.#clock = clock;
    this.#client = client;
  }

  /** @param isNew false for a snapshot of another server, whose time may be nearly over */
  add(id: string, expireAfterS: number, isNew = true): void {
    if (this.#timers.has(id)) return;
    const intervalMs = (expireAfterS * 1_000) / RENEWALS_PER_EXPIRY;
    // The time of day, because the monotonic clock stops in a suspended machine.
    let renewedAt = isNew ? this.#clock.now() : 0;
    const check = async (): Promise<void> => {
      const now = this.#clock.now();
      try {
        if (Math.abs(now - renewedAt) >= intervalMs) {
          await this.#client.call("POST /v1/snapshots/{id}/renew", { params: { id } });
          renewedAt = now;
        }
      } catch (error) {
        if (isAppError(error, "snapshot_not_found")) return void this.#timers.delete(id);
      }
      plan();
    };
    const plan = (): void => {
      if (this.#isClosed) return;
      const waitMs = Math.min(intervalMs, MAX_CHECK_MS);
      this.#timers.set(
        id,
        this.#clock.after(waitMs, () => void check()),
      );
    };
    plan();
  }

  close(): void {
    this.#isClosed = true;
    for (const timer of this.#timers.values()) timer.cancel();
  }
}
