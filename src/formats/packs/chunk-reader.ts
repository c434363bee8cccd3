/** Reads chunks by their hash, in any thread or process, while the daemon changes the store. */
import { decodeEntry, type ChunkLocation } from "./entries.ts";
import { IndexFile } from "./index-file.ts";
import { readRecordSync, verifyRecord } from "./pack-file.ts";

export class ChunkReader {
  readonly dir: string;
  #index: IndexFile | undefined;

  /** @param dir the chunk store's folder */
  constructor(dir: string) {
    this.dir = dir;
  }

  /**
   * The location may be outdated, because the collector moves chunks. When its record cannot be
   * read, call `refresh` and look again.
   * @throws errors of the disk
   */
  locate(hash: Uint8Array): ChunkLocation | undefined {
    return (
      this.locateInOpenIndex(hash) ?? (this.refresh() ? this.locateInOpenIndex(hash) : undefined)
    );
  }

  /** Like `locate`, but finds only what the index of the last `refresh` has. */
  locateInOpenIndex(hash: Uint8Array): ChunkLocation | undefined {
    const entry = this.#index?.find(hash);
    return entry && decodeEntry(entry);
  }

  /** Opens the index again if the daemon has replaced it. @returns whether it did */
  refresh(): boolean {
    if (this.#index?.isReplaced() === false) return false;
    this.close();
    this.#index = IndexFile.open(this.dir);
    return true;
  }

  /** Returns the verified chunk; undefined if it is missing or damaged. @throws errors of the disk */
  read(hash: Uint8Array): Buffer | undefined {
    const chunk = this.#readOnce(hash);
    if (chunk !== undefined) return chunk;
    this.refresh();
    return this.#readOnce(hash);
  }

  #readOnce(hash: Uint8Array): Buffer | undefined {
    const location = this.locate(hash);
    return location && verifyRecord(readRecordSync(this.dir, location), hash);
  }

  /** The reader may still be used afterwards. */
  close(): void {
    this.#index?.close();
    this.#index = undefined;
  }
}
