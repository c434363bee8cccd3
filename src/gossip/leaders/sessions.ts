/** This node's own session: started for the first leadership, and renewed while one is held. */
import {
  AppError,
  errorText,
  isAppError,
  renewalIntervalMs,
  sessionValidityMs,
  type Clock,
  type Log,
  type SessionRecord,
} from "../../domain/index.ts";
import type { Registers } from "../ports/ports.ts";

export interface OwnSessionDeps {
  readonly nodeId: string;
  readonly registers: Registers;
  readonly clock: Clock;
  readonly log: Log;
  readonly termMs: number;
  /** True while leaderships are held or claimed; otherwise the session is ended after a while. */
  readonly isUsed: () => boolean;
  /** Called when the session has ended, by time or by another node. */
  readonly onLost: () => void;
}

interface Held {
  readonly incarnation: number;
  validUntilMs: number;
}

/**
 * Terms without a leadership before the session is ended, because an idle node should write
 * nothing.
 */
const IDLE_TERMS = 2;
/** A failed renewal is retried after this share of the term. */
const RETRY_SHARE = 1 / 32;

export class OwnSession {
  readonly #deps: OwnSessionDeps;
  #held: Held | undefined;
  #starting: Promise<number> | undefined;
  #renewal: { cancel(): void } | undefined;
  #expiry: { cancel(): void } | undefined;
  #usedAtMs = 0;
  /** Duration of an update without contention: the round that reads, and the one that writes. */
  #updateMs = 0;

  constructor(deps: OwnSessionDeps) {
    this.#deps = deps;
  }

  /** True while this node may rely on that incarnation. Reads the clock itself each time. */
  isValid(incarnation: number): boolean {
    const held = this.#held;
    return held?.incarnation === incarnation && this.#deps.clock.monotonic() < held.validUntilMs;
  }

  /** How long an update takes here without contention, as measured at the latest update. */
  get updateMs(): number {
    return this.#updateMs;
  }

  /**
   * Returns the incarnation of a valid session; starts one if needed. @throws AppError no_quorum
   */
  ensure(): Promise<number> {
    const held = this.#held;
    if (held !== undefined && this.isValid(held.incarnation)) {
      return Promise.resolve(held.incarnation);
    }
    this.#starting ??= this.#begin().finally(() => (this.#starting = undefined));
    return this.#starting;
  }

  /** Ends the session, so that others need not wait until it expires. Best effort. */
  async end(): Promise<void> {
    const held = this.#held;
    this.#drop();
    if (held === undefined) return;
    const { registers, nodeId } = this.#deps;
    await registers.update(
      "session",
      nodeId,
      (current) =>
        current?.incarnation === held.incarnation && !current.ended
          ? { ...current, ended: true }
          : undefined,
      { timeoutMs: 2_000 },
    );
  }

  /** Stops the timers and writes nothing, for a node that stops abruptly. */
  abandon(): void {
    this.#drop();
  }

  async #begin(): Promise<number> {
    const { registers, nodeId, clock, termMs } = this.#deps;
    if (this.#held !== undefined) this.#lose();
    // Before the first message is sent, so that this node counts the term from no later than others
    // do.
    const sentMs = clock.monotonic();
    const entry = await registers.update("session", nodeId, (current): SessionRecord => {
      // Never an incarnation from before a restart: whatever was claimed under it is over. The
      // first incarnation is a timestamp, so that it exceeds those of a record that was dropped
      // when the node was removed.
      const incarnation = 1 + (current?.incarnation ?? Math.floor(clock.now() / 1_000));
      return { node_id: nodeId, incarnation, beat: 0, term_ms: termMs, ended: false };
    });
    const incarnation = entry?.value?.incarnation;
    if (incarnation === undefined) throw new AppError("leadership_lost", "the session was ended");
    this.#held = { incarnation, validUntilMs: sentMs + sessionValidityMs(termMs) };
    this.#usedAtMs = clock.monotonic();
    this.#updateMs = this.#usedAtMs - sentMs;
    this.#watchExpiry();
    this.#renewAfter(renewalIntervalMs(termMs));
    return incarnation;
  }

  #renewAfter(milliseconds: number): void {
    this.#renewal?.cancel();
    this.#renewal = this.#deps.clock.after(milliseconds, () => void this.#renew());
  }

  async #renew(): Promise<void> {
    const { registers, nodeId, clock, log, termMs } = this.#deps;
    const held = this.#held;
    if (held === undefined) return;
    const sentMs = clock.monotonic();
    if (this.#deps.isUsed()) this.#usedAtMs = sentMs;
    else if (sentMs - this.#usedAtMs > IDLE_TERMS * termMs) {
      await this.end().catch((error: unknown) => {
        log.debug("an idle session could not be ended: it will expire", {
          reason: errorText(error),
        });
      });
      return;
    }
    try {
      const timeoutMs = Math.max(50, held.validUntilMs - sentMs);
      await registers.update(
        "session",
        nodeId,
        (current) => {
          // Any beat of this incarnation, because a renewal with an unknown outcome may have
          // succeeded.
          if (current?.incarnation === held.incarnation && !current.ended) {
            return { ...current, beat: current.beat + 1 };
          }
          throw new AppError(
            "leadership_lost",
            `the session of ${nodeId} was ended by another node`,
          );
        },
        { timeoutMs },
      );
      // A renewal takes one round. A node that has not written the record before also needs a round
      // to read it.
      this.#updateMs = 2 * (clock.monotonic() - sentMs);
      if (this.#held !== held) return;
      held.validUntilMs = sentMs + sessionValidityMs(termMs);
      this.#watchExpiry();
      this.#renewAfter(renewalIntervalMs(termMs));
    } catch (error) {
      if (this.#held !== held) return;
      if (isAppError(error, "leadership_lost")) return this.#lose();
      log.debug("a session could not be renewed", { reason: errorText(error) });
      this.#renewAfter(termMs * RETRY_SHARE);
    }
  }

  #watchExpiry(): void {
    const { clock } = this.#deps;
    this.#expiry?.cancel();
    const held = this.#held;
    if (held === undefined) return;
    this.#expiry = clock.after(Math.max(0, held.validUntilMs - clock.monotonic()), () => {
      if (this.#held !== held) return;
      // A timer may fire early by a fraction of a millisecond.
      if (this.isValid(held.incarnation)) this.#watchExpiry();
      else this.#lose();
    });
  }

  #lose(): void {
    this.#deps.log.info("this node's session has ended", { node: this.#deps.nodeId });
    this.#drop();
    this.#deps.onLost();
  }

  #drop(): void {
    this.#held = undefined;
    this.#renewal?.cancel();
    this.#expiry?.cancel();
  }
}
