/**
 * Remembers the latest changes, because the agent repeats a request whose response was lost. A file
 * carries them to the client's next process. It is not flushed, and nor are the changes themselves.
 */
import { closeSync, constants, openSync, readSync, writeSync } from "node:fs";

/** Twice of what an agent has under way. */
const SLOTS = 128;
/** Divides a page, so that the end of the process never leaves half a slot. */
const SLOT_BYTES = 512;
/** A request is known by this many of its first bytes. */
const KEY_BYTES = 128;
/** The offsets of a slot's fields, which follow its key. */
const AT = { sequence: KEY_BYTES, hasState: 134, state: 136, response: 144 };
const SEQUENCE_BYTES = 6;
/** The last field of a FUSE request's header, in which the agent marks a request as repeated. */
const AGENT_FLAGS_OFFSET = 36;

/** A guest uses its request numbers again after a rollback, so they are no sufficient key. */
function toKey(message: Uint8Array): Buffer {
  const key = Buffer.alloc(KEY_BYTES);
  key.set(message.subarray(0, KEY_BYTES));
  // A request and its repetition must have the same key.
  key.writeUInt32LE(0, AGENT_FLAGS_OFFSET);
  return key;
}

const hasKey = (slot: Buffer, key: Buffer): boolean => key.equals(slot.subarray(0, KEY_BYTES));
const readSequence = (slot: Buffer): number => slot.readUIntLE(AT.sequence, SEQUENCE_BYTES);

/**
 * Records the state of a file just before a change that must not be made twice.
 * @returns the state that a process has recorded before it ended in the middle of this change
 */
export type NoteState = (state: bigint) => bigint | undefined;

export class ChangeJournal {
  readonly #slots: Buffer[];
  readonly #fd: number | undefined;
  #sequence: number;

  constructor(file?: string) {
    const bytes = Buffer.alloc(SLOTS * SLOT_BYTES);
    if (file !== undefined) {
      this.#fd = openSync(file, constants.O_RDWR | constants.O_CREAT, 0o600);
      // Takes the space now, so that a guest can still delete files when the disk is full.
      if (readSync(this.#fd, bytes) < bytes.length) this.#write(bytes, 0);
    }
    this.#slots = Array.from({ length: SLOTS }, (_, at) =>
      bytes.subarray(at * SLOT_BYTES, (at + 1) * SLOT_BYTES),
    );
    this.#sequence = Math.max(...this.#slots.map(readSequence));
  }

  /** @param change returns the response, also for a failure */
  applyOnce(message: Uint8Array, isRepeated: boolean, change: (note: NoteState) => Buffer): Buffer {
    const key = toKey(message);
    const known = isRepeated ? this.#slots.find((slot) => hasKey(slot, key)) : undefined;
    const slot = known ?? this.#takeSlot(key);
    const length = slot.readUInt32LE(AT.response);
    if (length > 0) return Buffer.from(slot.subarray(AT.response, AT.response + length));
    const earlier = slot[AT.hasState] ? slot.readBigUInt64LE(AT.state) : undefined;
    const store = () => this.#write(slot, (readSequence(slot) % SLOTS) * SLOT_BYTES);
    const response = change((state) => {
      slot[AT.hasState] = 1;
      slot.writeBigUInt64LE(BigInt.asUintN(64, earlier ?? state), AT.state);
      store();
      return earlier;
    });
    response.copy(slot, AT.response);
    store();
    return response;
  }

  close(): void {
    if (this.#fd !== undefined) closeSync(this.#fd);
  }

  #takeSlot(key: Buffer): Buffer {
    const slot = Buffer.alloc(SLOT_BYTES);
    key.copy(slot);
    this.#sequence++;
    slot.writeUIntLE(this.#sequence, AT.sequence, SEQUENCE_BYTES);
    this.#slots[this.#sequence % SLOTS] = slot;
    return slot;
  }

  #write(bytes: Buffer, position: number): void {
    try {
      if (this.#fd !== undefined) writeSync(this.#fd, bytes, 0, bytes.length, position);
    } catch {
      // The slots in memory still cover the reconnections of this process.
    }
  }
}
