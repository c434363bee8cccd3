/**
 * Remembers for a short time in which packs the chunks of a manifest's page were found. Images on
 * one base have mostly equal pages, so a series of pulls or builds looks up only what is new.
 */
import { hash } from "node:crypto";
import type { ChunkLocation } from "../../formats/packs/entries.ts";

/** Limits how long damage of the index goes unnoticed here, and frees the memory. */
const KEEP_MS = 30_000;
/** Covers 128 GiB of data. */
const MAX_PAGES = 16_384;

export class KeptPages {
  /** By the hash of a page: the last of its records in each pack. */
  readonly #pages = new Map<string, readonly ChunkLocation[]>();
  #indexVersion = 0;
  #timer: NodeJS.Timeout | undefined;

  /** Returns the last record in each pack. @param indexVersion the present `PackIndex.version` */
  find(page: Uint8Array, indexVersion: number): readonly ChunkLocation[] | undefined {
    return indexVersion === this.#indexVersion ? this.#pages.get(toName(page)) : undefined;
  }

  add(page: Uint8Array, indexVersion: number, locations: readonly ChunkLocation[]): void {
    if (indexVersion !== this.#indexVersion || this.#pages.size >= MAX_PAGES) this.clear();
    this.#indexVersion = indexVersion;
    const last = new Map<number, ChunkLocation>();
    for (const location of locations) {
      if (location.offset > (last.get(location.pack)?.offset ?? -1)) {
        last.set(location.pack, location);
      }
    }
    this.#pages.set(toName(page), [...last.values()]);
    this.#timer ??= setTimeout(() => this.clear(), KEEP_MS).unref();
  }

  clear(): void {
    this.#pages.clear();
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }
}

const toName = (page: Uint8Array): string => hash("sha256", page, "base64");
