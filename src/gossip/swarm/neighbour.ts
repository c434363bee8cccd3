/** Tracks another node that holds, or fetches, the artifact that this node fetches. */
import {
  Bitfield,
  chunkRetryPauseMs,
  requestChunks,
  windowChunks,
  type Clock,
  type LackingChunks,
} from "../../domain/index.ts";
import type { PeerId } from "../ports/ports.ts";
import type { HavesPart } from "./messages.ts";

/** Shortest time over which a rate is measured. */
const RATE_SPAN_MS = 200;
const RATE_WEIGHT = 0.4;
/** Long enough for two have-maps and a response. */
const REST_MS = 750;

export class Neighbour {
  readonly nodeId: string;
  readonly peerId: PeerId;
  readonly #clock: Clock;
  readonly #availability: Uint16Array;
  /** Undefined until the node has sent its have-map. */
  have: Bitfield | undefined;
  complete = false;
  /**
   * True when the node was complete at first contact: it may have chunks that no other node has.
   */
  seed = false;
  freshDone = false;
  #restUntil = 0;
  log = "";
  cursor = 0;
  outstanding = 0;
  requests = 0;
  polling = false;
  pollAt = 0;
  failures = 0;
  notBefore = 0;
  receivedBytes = 0;
  /** True when a search found no chunk to request from the node, and nothing has changed since. */
  hasNothing = false;
  #rateBps: number | undefined;
  #spanBytes = 0;
  #spanFrom = 0;

  constructor(options: {
    nodeId: string;
    peerId: PeerId;
    clock: Clock;
    /** Number of neighbours that have each chunk; this class keeps it up to date. */
    availability: Uint16Array;
  }) {
    this.nodeId = options.nodeId;
    this.peerId = options.peerId;
    this.#clock = options.clock;
    this.#availability = options.availability;
  }

  has(index: number): boolean {
    return this.complete || this.have?.has(index) === true;
  }

  /** True when the node has reported one of the missing chunks. */
  hasAny(missing: LackingChunks): boolean {
    if (this.have === undefined) return false;
    for (let at = 0; at < missing.size; at++) if (this.have.has(missing.at(at))) return true;
    return false;
  }

  /** Number of chunks that may be requested now. */
  capacity(chunkSizeBytes: number): number {
    return windowChunks(this.#rateBps, chunkSizeBytes) - this.outstanding;
  }

  perRequest(chunkSizeBytes: number): number {
    return requestChunks(windowChunks(this.#rateBps, chunkSizeBytes));
  }

  requested(chunks: number): void {
    if (this.requests === 0) {
      this.#spanFrom = this.#clock.monotonic();
      this.#spanBytes = 0;
    }
    this.requests++;
    this.outstanding += chunks;
  }

  /** @param bytes size of the chunks without compression */
  responded(chunks: number, bytes: number): void {
    this.requests--;
    this.outstanding -= chunks;
    this.#spanBytes += bytes;
    const passed = this.#clock.monotonic() - this.#spanFrom;
    if (passed < RATE_SPAN_MS && (this.requests > 0 || this.#rateBps !== undefined)) return;
    const rate = (this.#spanBytes / Math.max(1, passed)) * 1_000;
    this.#rateBps =
      this.#rateBps === undefined ? rate : this.#rateBps + (rate - this.#rateBps) * RATE_WEIGHT;
    this.#spanFrom += passed;
    this.#spanBytes = 0;
  }

  failed(random: () => number): void {
    this.failures++;
    this.#rateBps = undefined;
    this.notBefore = this.#clock.monotonic() + chunkRetryPauseMs(this.failures, random);
  }

  /** Applies what the node reports about its chunks. @throws RangeError */
  learn(part: HavesPart, length: number, whole?: Uint8Array): void {
    const isFirst = this.have === undefined;
    if (part.complete) {
      if (this.complete && !isFirst) return;
      if (isFirst) this.seed = true;
      this.#become(new Bitfield(length, new Uint8Array(Math.ceil(length / 8)).fill(0xff)));
      this.complete = true;
      return;
    }
    this.complete = false;
    if (part.haves !== undefined && part.log === this.log && this.have !== undefined) {
      for (const index of part.haves) {
        if (!this.have.set(index)) continue;
        this.#availability[index] = (this.#availability[index] ?? 0) + 1;
        this.hasNothing = false;
      }
      this.cursor = Math.max(this.cursor, part.cursor);
      return;
    }
    if (whole === undefined) return;
    this.#become(new Bitfield(length, whole));
    this.log = part.log;
    this.cursor = part.cursor;
  }

  /**
   * Called when the node has given out every chunk once. It rests for a moment, so that the
   * receivers can pass the chunks on.
   */
  exhausted(): void {
    if (this.freshDone) return;
    this.freshDone = true;
    this.#restUntil = this.#clock.monotonic() + REST_MS;
  }

  get isResting(): boolean {
    return this.#clock.monotonic() < this.#restUntil;
  }

  /** Notes that the node does not have a requested chunk after all. */
  lacks(index: number): void {
    this.complete = false;
    if (this.have?.clear(index) !== true) return;
    this.#availability[index] = Math.max(0, (this.#availability[index] ?? 0) - 1);
  }

  /** Forgets the node's chunks, so that they no longer count. */
  forget(): void {
    this.#become(undefined);
    this.complete = false;
  }

  #become(next: Bitfield | undefined): void {
    for (let i = 0; i < this.#availability.length; i++) {
      const change = Number(next?.has(i) ?? false) - Number(this.have?.has(i) ?? false);
      if (change !== 0) this.#availability[i] = (this.#availability[i] ?? 0) + change;
    }
    this.have = next;
    this.hasNothing = false;
  }
}

/**
 * Gives each node that was complete from the start its own share of the chunks, by excluding the
 * shares of the others.
 */
export function excludeSharesOfOthers(
  exclude: Bitfield,
  neighbour: Neighbour,
  all: Iterable<Neighbour>,
): void {
  const seeds = [...all]
    .filter((neighbour) => neighbour.seed && neighbour.complete && !neighbour.freshDone)
    .map(({ nodeId }) => nodeId)
    .sort();
  const turn = seeds.indexOf(neighbour.nodeId);
  if (seeds.length < 2) return;
  for (let i = 0; i < exclude.length; i++) if (i % seeds.length !== turn) exclude.set(i);
}
