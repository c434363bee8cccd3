/** Knows which images are damaged on this node. `Repairs` keeps this up to date. */
import type { ArtifactStore } from "../../../domain/index.ts";

export class ImageDamage {
  /** By digest: why the last repair has failed, or undefined before that. */
  readonly #found = new Map<string, string | undefined>();
  readonly #store: Pick<ArtifactStore, "isSuspect">;

  constructor(store: Pick<ArtifactStore, "isSuspect">) {
    this.#store = store;
  }

  noteDamaged = (digest: string): void => void this.#found.set(digest, undefined);
  noteFailedRepair = (digest: string, reason: string): void => void this.#found.set(digest, reason);
  /** @returns false if no damage was noted */
  forget = (digest: string): boolean => this.#found.delete(digest);

  listConfirmed = (): string[] => [...this.#found.keys()];
  isConfirmed = (digest: string): boolean => this.#found.has(digest);
  findFailure = (digest: string): string | undefined => this.#found.get(digest);

  /** Also true for an image that the store suspects, and that is not verified yet. */
  isDamaged(digest: string): boolean {
    return digest !== "" && (this.#found.has(digest) || this.#store.isSuspect(digest));
  }

  /** Explains why guests wait for a damaged image. */
  describe(digest: string): string | undefined {
    if (!this.isDamaged(digest)) return undefined;
    return this.#found.get(digest) ?? "the image is damaged, and is being repaired";
  }
}
