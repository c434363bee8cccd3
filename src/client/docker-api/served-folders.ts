/** Serves the binds and shared volumes of the containers that were created here. */
import { setMaxListeners } from "node:events";
import { serveFolder, warnUnserved } from "../folders/folder-link.ts";
import type { Client } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import { type Container, Containers } from "./containers.ts";
import type { Signer } from "./signatures.ts";

interface FolderDeps {
  readonly io: CliIo;
  readonly client: Client;
  readonly containers: Containers;
  readonly sign: Signer;
}

export class ServedFolders {
  readonly #deps: FolderDeps;
  readonly #served = new Map<string, AbortController>();

  constructor(deps: FolderDeps) {
    this.#deps = deps;
  }

  open(container: Container): void {
    const { sandbox, binds, shares, signature } = container;
    const { sign, containers } = this.#deps;
    if (
      binds.length + shares.length === 0 ||
      this.#served.has(sandbox.sandbox_id) ||
      signature !== sign(container)
    )
      return;
    const ended = new AbortController();
    setMaxListeners(0, ended.signal);
    this.#served.set(sandbox.sandbox_id, ended);
    const link = { ...this.#deps, sandbox, signal: ended.signal };
    for (const bind of binds) serveFolder(link, bind).catch(warnUnserved(link, bind.path));
    for (const share of shares)
      containers.volumes
        .serve(link, sandbox.template_id, share)
        .catch(warnUnserved(link, share.path));
  }

  close(sandboxId: string): void {
    this.#served.get(sandboxId)?.abort();
    this.#served.delete(sandboxId);
  }
}
