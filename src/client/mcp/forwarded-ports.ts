/** Gives ports of sandboxes an address on this machine. */
import { once } from "node:events";
import { type AddressInfo, type Server, createServer } from "node:net";
import type { Client } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import { forwardSocket } from "../sandboxes/port-tunnel.ts";

export class ForwardedPorts {
  readonly #io: CliIo;
  readonly #client: Client;
  /** By sandbox id and port. */
  readonly #listeners = new Map<string, Server>();

  constructor(io: CliIo, client: Client) {
    this.#io = io;
    this.#client = client;
  }

  /** A tunnel works with any node, and needs neither a token in the URL nor a name in DNS. */
  async forward(sandboxId: string, port: number): Promise<string> {
    const key = `${sandboxId} ${port}`;
    const server =
      this.#listeners.get(key) ??
      createServer(
        { allowHalfOpen: true, noDelay: true },
        (socket) => void forwardSocket(this.#io, this.#client, { sandboxId, port }, socket),
      ).listen(0, "127.0.0.1");
    this.#listeners.set(key, server);
    if (!server.listening) await once(server, "listening");
    return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  }

  release(sandboxId: string): void {
    for (const [key, server] of this.#listeners) {
      if (key.startsWith(`${sandboxId} `) && this.#listeners.delete(key)) server.close();
    }
  }
}
