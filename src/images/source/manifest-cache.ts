/** The manifests that were read last. Docker Hub counts each download of a manifest as a pull. */
import type { Document } from "./image.ts";

const MAX_BYTES = 4 * 1024 ** 2;
/** Counted for each entry, so that the number of tiny manifests is bounded too. */
const ENTRY_BYTES = 1_024;

export class ManifestCache {
  /** In the order in which they were stored. */
  readonly #documents = new Map<string, Document>();
  #bytes = 0;

  get(key: string): Document | undefined {
    return this.#documents.get(key);
  }

  set(key: string, document: Document): void {
    this.#delete(key);
    this.#documents.set(key, document);
    this.#bytes += ENTRY_BYTES + document.bytes.length;
    for (const oldest of this.#documents.keys()) {
      if (this.#bytes <= MAX_BYTES) return;
      this.#delete(oldest);
    }
  }

  #delete(key: string): void {
    const document = this.#documents.get(key);
    if (document !== undefined) this.#bytes -= ENTRY_BYTES + document.bytes.length;
    this.#documents.delete(key);
  }
}
