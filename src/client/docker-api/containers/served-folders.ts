/** Serves the binds of the containers that were created here. */
import { serveFolder, warnUnserved } from "../../folders/folder-link.ts";
import type { Client } from "../../api/client.ts";
import type { CliIo } from "../../api/io.ts";
import type { Container } from "./containers.ts";
import type { Signatures } from "./signatures.ts";

interface FolderDeps {
  readonly io: CliIo;
  readonly client: Client;
  readonly signatures: Signatures;
}

export class ServedFolders {
  readonly #deps: FolderDeps;
  readonly #served = new Map<string, AbortController>();
  readonly #serving = new Set<Promise<unknown>>();

  constructor(deps: FolderDeps) {
    this.#deps = deps;
  }

  open(container: Container): void {
    const { sandbox, binds } = container;
    const { signatures } = this.#deps;
    if (
      binds.length === 0 ||
      this.#served.has(sandbox.sandbox_id) ||
      !signatures.isSignedHere(container)
    )
      return;
    const ended = new AbortController();
    this.#served.set(sandbox.sandbox_id, ended);
    const link = { ...this.#deps, sandbox, folders: binds, signal: ended.signal };
    for (const bind of binds) {
      const serving: Promise<unknown> = serveFolder(link, bind)
        .catch(warnUnserved(link, bind.path))
        .finally(() => this.#serving.delete(serving));
      this.#serving.add(serving);
    }
  }

  /** Resolves when each folder's server has cleaned up. */
  async closeAll(reason: unknown): Promise<void> {
    for (const ended of this.#served.values()) ended.abort(reason);
    await Promise.all(this.#serving);
  }

  close(sandboxId: string): void {
    this.#served.get(sandboxId)?.abort();
    this.#served.delete(sandboxId);
  }
}
