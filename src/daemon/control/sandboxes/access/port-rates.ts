/**
 * Holds the connections of the gateway and of tunnels to a project's ceiling for the network. They
 * pass through the guest's agent, so the filter of its network card does not see them.
 */
import type { Clock, GuestConnection } from "../../../../domain/index.ts";

/** Time for which bytes may pass ahead of the rate. A piece has the bytes of this time. */
const BURST_MS = 100;

export class PortRates {
  readonly #clock: Clock;
  readonly #findRate: (sandboxId: string) => number | undefined;
  /** By direction and sandbox: when the bytes that were admitted have passed at the rate. */
  readonly #busyUntil = new Map<string, number>();

  /** @param findRate returns the present bytes in a second, which all connections of a sandbox share */
  constructor(clock: Clock, findRate: (sandboxId: string) => number | undefined) {
    this.#clock = clock;
    this.#findRate = findRate;
  }

  limit(sandboxId: string, connection: GuestConnection): GuestConnection {
    const now = this.#clock.monotonic();
    for (const [key, until] of this.#busyUntil) if (until < now) this.#busyUntil.delete(key);
    const pace = (direction: string, bytes: Uint8Array) => this.#pace(sandboxId, direction, bytes);
    return {
      async *output() {
        for await (const bytes of connection.output()) yield* pace("out", bytes);
      },
      async write(bytes) {
        for await (const piece of pace("in", bytes))
          if (!(await connection.write(piece))) return false;
        return true;
      },
      endInput: () => connection.endInput(),
      close: () => connection.close(),
    };
  }

  async *#pace(
    sandboxId: string,
    direction: string,
    bytes: Uint8Array,
  ): AsyncGenerator<Uint8Array, void> {
    const key = `${direction} ${sandboxId}`;
    // A reader may free a piece, which empties its whole buffer. So parts are copies.
    const { length } = bytes;
    for (let at = 0; at < length;) {
      const bytesPerMs = (this.#findRate(sandboxId) ?? Infinity) / 1_000;
      const size = Math.min(length - at, Math.ceil(bytesPerMs * BURST_MS));
      if (bytesPerMs !== Infinity) {
        const now = this.#clock.monotonic();
        const until = Math.max(now, this.#busyUntil.get(key) ?? 0) + size / bytesPerMs;
        this.#busyUntil.set(key, until);
        if (until - now > BURST_MS) await this.#clock.sleep(until - now - BURST_MS);
      }
      yield size === length ? bytes : new Uint8Array(bytes.subarray(at, at + size));
      at += size;
    }
  }
}
