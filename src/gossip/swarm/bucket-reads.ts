/**
 * Gets the chunks of a fetch from the bucket while no node delivers them. Peers come first, because
 * a bucket's requests and traffic cost money. Chunks are read in order, so that they share
 * requests, from a random start, so that nodes which fetch together can exchange their parts.
 */
import {
  chunkRetryPauseMs,
  errorText,
  type Bitfield,
  type BucketChunks,
  type Clock,
} from "../../domain/index.ts";

/** 4 MiB. */
const REQUEST_CHUNKS = 64;
const PARALLEL_REQUESTS = 4;
/** Peers that have delivered nothing for this long are no longer waited for. */
const STALLED_MS = 5_000;

export interface BucketReadsDeps {
  readonly bucket: BucketChunks;
  readonly digest: string;
  readonly have: Bitfield;
  /** Reports whether a node that is up has said that it has the whole artifact. */
  readonly hasLiveHolder: () => boolean;
  readonly isAtNeighbour: (index: number) => boolean;
  /** Writes a chunk. Handles its own errors. */
  readonly onChunk: (index: number, chunk: Uint8Array) => Promise<void>;
  readonly signal: AbortSignal;
  readonly clock: Pick<Clock, "monotonic">;
  readonly rng: () => number;
}

export class BucketReads {
  /** Why the last request failed; undefined if it did not. */
  problem: string | undefined;
  readonly #deps: BucketReadsDeps;
  readonly #requested = new Set<number>();
  #requests = 0;
  #next: number;
  #failures = 0;
  #notBefore = 0;
  #deliveredAt: number;

  constructor(deps: BucketReadsDeps) {
    this.#deps = deps;
    this.#next = Math.floor(deps.rng() * deps.have.length);
    this.#deliveredAt = deps.clock.monotonic();
  }

  onPeerDelivered(): void {
    this.#deliveredAt = this.#deps.clock.monotonic();
  }

  /** Sends requests if they are due. Call it regularly. */
  pump(): void {
    const { bucket, digest, hasLiveHolder, signal, clock } = this.#deps;
    const now = clock.monotonic();
    const isStalled = now - this.#deliveredAt >= STALLED_MS;
    if (signal.aborted || now < this.#notBefore || (!isStalled && hasLiveHolder())) return;
    if (!bucket.has(digest)) return;
    while (this.#requests < PARALLEL_REQUESTS) {
      const indexes = this.#choose(isStalled);
      if (indexes.length === 0) return;
      void this.#request(indexes);
    }
  }

  #choose(isStalled: boolean): number[] {
    const { have, isAtNeighbour } = this.#deps;
    const indexes: number[] = [];
    for (let seen = 0; seen < have.length && indexes.length < REQUEST_CHUNKS; seen++) {
      const index = this.#next;
      this.#next = (index + 1) % have.length;
      const isLacking = !have.has(index) && !this.#requested.has(index);
      if (isLacking && (isStalled || !isAtNeighbour(index))) indexes.push(index);
    }
    return indexes;
  }

  async #request(indexes: readonly number[]): Promise<void> {
    const { bucket, digest, onChunk, signal, clock, rng } = this.#deps;
    this.#requests++;
    for (const index of indexes) this.#requested.add(index);
    try {
      const chunks = await bucket.read(digest, indexes);
      for (const [n, chunk] of chunks.entries()) {
        if (!signal.aborted) await onChunk(indexes[n] ?? 0, chunk);
      }
      this.#failures = 0;
      this.problem = undefined;
    } catch (error) {
      this.problem = errorText(error);
      this.#notBefore = clock.monotonic() + chunkRetryPauseMs(++this.#failures, rng);
    } finally {
      this.#requests--;
      for (const index of indexes) this.#requested.delete(index);
    }
    this.pump();
  }
}
