/** The names in a folder of the bucket: as last listed, with this node's changes since. */
import type { EncryptedBucket } from "./encrypted-bucket.ts";

export class Listing {
  readonly #bucket: Pick<EncryptedBucket, "list">;
  readonly #prefix: string;
  #names = new Set<string>();
  /** For each listing under way: the changes that it may have missed. */
  readonly #missed = new Set<Map<string, boolean>>();

  constructor(bucket: Pick<EncryptedBucket, "list">, prefix: string) {
    this.#bucket = bucket;
    this.#prefix = prefix;
  }

  has = (name: string): boolean => this.#names.has(name);
  all = (): string[] => [...this.#names];

  note(name: string, exists: boolean): void {
    if (exists) this.#names.add(name);
    else this.#names.delete(name);
    for (const missed of this.#missed) missed.set(name, exists);
  }

  async refresh(): Promise<void> {
    const missed = new Map<string, boolean>();
    this.#missed.add(missed);
    try {
      const names = new Set(await this.#bucket.list(this.#prefix));
      for (const [name, exists] of missed) names[exists ? "add" : "delete"](name);
      this.#names = names;
    } finally {
      this.#missed.delete(missed);
    }
  }
}
