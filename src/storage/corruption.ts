/**
 * Tracks stored artifacts that are corrupt or unreadable: logs them once, and rebuilds missing
 * manifests.
 */
import { stat } from "node:fs/promises";
import { join } from "node:path";
import { errorText, isNoFile, type Log, type ReadManifest } from "../domain/index.ts";
import { writeManifestFile } from "./chunks/manifest-file.ts";
import { CHUNKS, ROOTFS, type HeldBytes } from "./inventory.ts";

export class CorruptionTracker {
  readonly #log: Log;
  readonly #readManifest: ReadManifest;
  /** Logged reasons by digest. */
  #logged = new Map<string, string>();
  /**
   * Reasons found by hashing, by hex digest. Wrong bytes stay wrong, so they are hashed only once.
   */
  readonly #hashed = new Map<string, string>();

  constructor(options: { readonly log: Log; readonly readManifest: ReadManifest }) {
    this.#log = options.log;
    this.#readManifest = options.readManifest;
  }

  list(held: Iterable<HeldBytes>): { digest: string; reason: string }[] {
    return [...held].flatMap(({ hex, unusableReason }) =>
      unusableReason === undefined
        ? []
        : [{ digest: `sha256:${hex}`, reason: this.#hashed.get(hex) ?? unusableReason }],
    );
  }

  /** Logs each reason once, and when the bytes become usable again. */
  logChanges(held: Iterable<HeldBytes>): void {
    const now = new Map(this.list(held).map(({ digest, reason }) => [digest, reason]));
    for (const [digest, reason] of now) {
      if (this.#logged.get(digest) === reason) continue;
      this.#log.error("an artifact's bytes cannot be used now and are kept", { digest, reason });
    }
    for (const digest of this.#logged.keys()) {
      if (!now.has(digest)) this.#log.info("an artifact's bytes can be used again", { digest });
    }
    this.#logged = now;
  }

  /** Rebuilds a missing chunk manifest from the bytes, if they match their digest. */
  async remakeManifest(dir: string, hex: string, scratch: string): Promise<void> {
    if (this.#hashed.has(hex) || !(await isLost(join(dir, CHUNKS)))) return;
    const digest = `sha256:${hex}`;
    try {
      const found = await this.#readManifest(join(dir, ROOTFS));
      if (found.digest === digest) {
        await writeManifestFile(join(dir, CHUNKS), found.manifest, scratch);
      } else {
        this.#hashed.set(
          hex,
          `${CHUNKS} is missing, and the digest of ${ROOTFS} is ${found.digest}`,
        );
      }
    } catch (error) {
      this.#log.debug("a chunk manifest cannot be rebuilt yet", {
        digest,
        reason: errorText(error),
      });
    }
  }
}

/** Reports whether the path does not exist. Any other error says nothing about that. */
export const isLost = (path: string): Promise<boolean> => stat(path).then(() => false, isNoFile);
