/**
 * Stores runtime refs in numbered slots of 76 bytes. As objects, a million refs would take ten
 * times that, and the garbage collector would have to visit each of them.
 */

/** The 32-bit fields of a slot. A time takes two: the digits of its day, and of its time of day. */
export const FIELD = {
  id: 0,
  snapshot: 1,
  /** Number of the fields that many refs have in common; 0 if the ref is not packed. */
  common: 2,
  attachedAt: 3,
  lastSeenAt: 5,
  nextInBucket: 7,
  nextOfSnapshot: 8,
  previousOfSnapshot: 9,
} as const;

/** Bytes for the sandbox's id, enough for a UUID. A shorter id ends with a zero byte. */
export const SANDBOX_BYTES = 36;
const SANDBOX_AT = 40;
const SLOT_BYTES = SANDBOX_AT + SANDBOX_BYTES;
const SLOT_FIELDS = SLOT_BYTES / 4;
/** Slots are allocated in pages, so that growing copies nothing. */
const PAGE_BITS = 10;
const IN_PAGE = (1 << PAGE_BITS) - 1;
const ZERO = "0".charCodeAt(0);

/** Reads the digits between two positions as one number, skipping the separators. */
export function parseDigits(text: string, from: number, to: number): number {
  let number = 0;
  for (let at = from; at < to; at++) {
    const digit = text.charCodeAt(at) - ZERO;
    if (digit >= 0 && digit <= 9) number = number * 10 + digit;
  }
  return number;
}

/** Slot 0 is never used, and stands for "none" in links. */
export class RefSlots {
  readonly #fields: Int32Array[] = [];
  readonly #bytes: Buffer[] = [];
  #end: number;
  #firstFree = 0;

  /** @param from slots of another thread, none of which is free */
  constructor(from?: { readonly pages: readonly ArrayBuffer[]; readonly end: number }) {
    for (const page of from?.pages ?? []) this.#addPage(page);
    this.#end = from?.end ?? 1;
  }

  get pages(): ArrayBuffer[] {
    return this.#fields.map(({ buffer }) => buffer as ArrayBuffer);
  }

  #addPage(page: ArrayBuffer): void {
    this.#fields.push(new Int32Array(page));
    this.#bytes.push(Buffer.from(page));
  }

  /** One more than the highest slot that was ever used. */
  get end(): number {
    return this.#end;
  }

  allocate(): number {
    const free = this.#firstFree;
    if (free !== 0) {
      this.#firstFree = this.get(free, FIELD.nextInBucket);
      return free;
    }
    if (this.#end >> PAGE_BITS === this.#fields.length) {
      this.#addPage(new ArrayBuffer(SLOT_BYTES << PAGE_BITS));
    }
    return this.#end++;
  }

  free(slot: number): void {
    this.set(slot, FIELD.common, 0);
    this.set(slot, FIELD.nextInBucket, this.#firstFree);
    this.#firstFree = slot;
  }

  get(slot: number, field: number): number {
    return this.#fields[slot >> PAGE_BITS]?.[(slot & IN_PAGE) * SLOT_FIELDS + field] ?? 0;
  }

  set(slot: number, field: number, value: number): void {
    const page = this.#fields[slot >> PAGE_BITS];
    if (page !== undefined) page[(slot & IN_PAGE) * SLOT_FIELDS + field] = value;
  }

  time(slot: number, field: number): string {
    const day = String(this.get(slot, field)).padStart(8, "0");
    const time = String(this.get(slot, field + 1)).padStart(9, "0");
    return (
      `${day.slice(0, 4)}-${day.slice(4, 6)}-${day.slice(6)}T` +
      `${time.slice(0, 2)}:${time.slice(2, 4)}:${time.slice(4, 6)}.${time.slice(6)}Z`
    );
  }

  /** @param at position in `text` of a time in the form `2025-01-31T23:59:59.000Z` */
  setTime(slot: number, field: number, text: string, at: number): void {
    this.set(slot, field, parseDigits(text, at, at + 10));
    this.set(slot, field + 1, parseDigits(text, at + 11, at + 23));
  }

  sandbox(slot: number): string {
    const page = this.#bytes[slot >> PAGE_BITS];
    const from = (slot & IN_PAGE) * SLOT_BYTES + SANDBOX_AT;
    let to = from;
    while (to < from + SANDBOX_BYTES && page?.[to] !== 0) to++;
    return page?.toString("latin1", from, to) ?? "";
  }

  /** Copies the id from a part of `text`: printable ASCII of at most SANDBOX_BYTES. */
  setSandbox(slot: number, text: string, from: number, to: number): void {
    const page = this.#bytes[slot >> PAGE_BITS];
    if (page === undefined) return;
    const shift = (slot & IN_PAGE) * SLOT_BYTES + SANDBOX_AT - from;
    for (let at = from; at < to; at++) page[shift + at] = text.charCodeAt(at);
    if (to - from < SANDBOX_BYTES) page[shift + to] = 0;
  }
}
