/**
 * Counts the bytes of a guest's message link that wait between two threads. The counters are shared
 * memory, because a sender asks for them at each message.
 */
const AT = { toGuest: 0, inWorker: 1, fromGuest: 2 } as const;
/** A small message takes more memory than its bytes. */
const OVERHEAD_BYTES = 256;

type Direction = "toGuest" | "fromGuest";

export class MessageCounters {
  readonly memory: SharedArrayBuffer;
  readonly #counts: Int32Array;

  /** @param memory that of the counters in the other thread */
  constructor(memory = new SharedArrayBuffer(3 * Int32Array.BYTES_PER_ELEMENT)) {
    this.memory = memory;
    this.#counts = new Int32Array(memory);
  }

  /** What the guest has not read yet. */
  get backlog(): number {
    return Atomics.load(this.#counts, AT.toGuest) + Atomics.load(this.#counts, AT.inWorker);
  }

  /** What the main thread has not read yet. */
  get unread(): number {
    return Atomics.load(this.#counts, AT.fromGuest);
  }

  onSent(direction: Direction, { length }: Uint8Array): void {
    Atomics.add(this.#counts, AT[direction], length + OVERHEAD_BYTES);
  }

  onReceived(direction: Direction, { length }: Uint8Array): void {
    Atomics.sub(this.#counts, AT[direction], length + OVERHEAD_BYTES);
  }

  setWorkerBacklog(bytes: number): void {
    Atomics.store(this.#counts, AT.inWorker, Math.min(bytes, 2 ** 30));
  }
}
