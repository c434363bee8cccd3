/** The files in which a client keeps what its next process must know about a served folder. */
import { createHash } from "node:crypto";
import { accessSync, constants, existsSync, mkdirSync, rmSync } from "node:fs";
import { join } from "node:path";

export class FolderState {
  readonly journal: string;
  readonly mountPoints: string;
  /** A folder that all served folders share, and that outlasts their sandboxes. */
  readonly owners: string;
  /** An earlier process has served the folder. */
  readonly isResumed: boolean;
  readonly #own: string;

  /** @param key names the sandbox and its mount @throws Error if the files cannot be written */
  constructor(dir: string, key: string) {
    this.#own = join(dir, createHash("sha256").update(key).digest("hex").slice(0, 32));
    this.journal = join(this.#own, "journal");
    this.mountPoints = join(this.#own, "mount-points.json");
    this.owners = join(dir, "owners");
    this.isResumed = existsSync(this.#own);
    mkdirSync(this.#own, { recursive: true });
    accessSync(this.#own, constants.W_OK);
  }

  clear(): void {
    this.remove();
    mkdirSync(this.#own, { recursive: true });
  }

  remove(): void {
    rmSync(this.#own, { recursive: true, force: true });
  }
}
