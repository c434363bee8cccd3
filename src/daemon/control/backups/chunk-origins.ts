/**
 * Remembers where each chunk first occurs among a backup's files, because only that place has the
 * chunk's bytes. Writer and reader derive the same places from the chunk manifests.
 */
import { CHUNK_HASH_BYTES, listDataChunks, type ChunkManifest } from "../../../domain/index.ts";

/** A slot has 24 bytes of the hash, the file's number plus one, and the chunk's index. */
const KEY_WORDS = 6;
const SLOT_WORDS = KEY_WORDS + 2;
const FIRST_SLOTS = 4;
const MAX_LOAD = 0.75;

/** A hash table outside the heap, because a backup may have more chunks than a Map can hold. */
class Table {
  #slots = new Uint32Array(FIRST_SLOTS * SLOT_WORDS);
  #count = 0;

  /** Returns the position of the key's slot, or of the empty slot where the key belongs. */
  #probe(key: Uint32Array): number {
    const slots = this.#slots;
    for (let at = (key[0] ?? 0) * SLOT_WORDS; ; at += SLOT_WORDS) {
      at %= slots.length;
      let equal = 0;
      while (equal < KEY_WORDS && slots[at + equal] === key[equal]) equal++;
      if (equal === KEY_WORDS || slots[at + KEY_WORDS] === 0) return at;
    }
  }

  find(key: Uint32Array): { file: number; index: number } {
    const at = this.#probe(key) + KEY_WORDS;
    return { file: (this.#slots[at] ?? 0) - 1, index: this.#slots[at + 1] ?? 0 };
  }

  /** @returns false if the table has the slot's key already */
  add(slot: Uint32Array): boolean {
    const at = this.#probe(slot);
    if (this.#slots[at + KEY_WORDS] !== 0) return false;
    this.#slots.set(slot, at);
    if (++this.#count * SLOT_WORDS > this.#slots.length * MAX_LOAD) this.#grow();
    return true;
  }

  #grow(): void {
    const old = this.#slots;
    this.#slots = new Uint32Array(old.length * 2);
    this.#count = 0;
    for (let at = 0; at < old.length; at += SLOT_WORDS) {
      if (old[at + KEY_WORDS] !== 0) this.add(old.subarray(at, at + SLOT_WORDS));
    }
  }
}

export class ChunkOrigins {
  /** By the hash's last byte. Growing a single large table would block the event loop. */
  readonly #tables: Table[] = [];
  readonly #slot = new Uint32Array(SLOT_WORDS);
  readonly #key = new Uint8Array(this.#slot.buffer, 0, 4 * KEY_WORDS);
  #files = 0;

  /** Copies the chunk's key into `#slot`, and returns the key's table. */
  #select({ hashes }: ChunkManifest, index: number): Table {
    const at = index * CHUNK_HASH_BYTES;
    this.#key.set(hashes.subarray(at, at + this.#key.length));
    return (this.#tables[hashes[at + CHUNK_HASH_BYTES - 1] ?? 0] ??= new Table());
  }

  /** Adds the backup's next file. @returns the indexes of the chunks that occur for the first time */
  add(manifest: ChunkManifest): number[] {
    this.#slot[KEY_WORDS] = ++this.#files;
    return listDataChunks(manifest).filter((index) => {
      this.#slot[KEY_WORDS + 1] = index;
      return this.#select(manifest, index).add(this.#slot);
    });
  }

  /** Finds the first occurrence of a chunk of an added file. Files count from 0. */
  find(manifest: ChunkManifest, index: number): { file: number; index: number } {
    return this.#select(manifest, index).find(this.#slot);
  }
}
