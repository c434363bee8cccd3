/** Listens on the members' port while libp2p does not, which needs a cluster's network key. */
import { once } from "node:events";
import { createServer, type Server, type Socket } from "node:net";
import { AppError, errorText, type Clock, type Log } from "../../domain/index.ts";

const RETRY_MS = 1_000;

export interface ListenerDeps {
  /** A multiaddr. */
  readonly address: string;
  readonly accept: (socket: Socket) => void;
  readonly clock: Clock;
  readonly log: Log;
}

export class WaitingListener {
  readonly #deps: ListenerDeps;
  #state: "closed" | "open" | "released" = "closed";
  #server: Server | undefined;
  #retry: { cancel(): void } | undefined;

  constructor(deps: ListenerDeps) {
    this.#deps = deps;
  }

  /** @throws AppError config_invalid */
  async open(): Promise<void> {
    this.#state = "open";
    try {
      await this.#listen();
    } catch (cause) {
      const text = `p2p_listen = ${this.#deps.address}: this node cannot listen there`;
      throw new AppError("config_invalid", text, { cause });
    }
  }

  /** Frees the port at once. Open connections continue. */
  release(): void {
    if (this.#state === "open") this.#state = "released";
    this.#retry?.cancel();
    this.#server?.close();
    this.#server = undefined;
  }

  /** Listens again after `release`, as soon as the port is free. */
  reclaim(): void {
    if (this.#state !== "released") return;
    this.#state = "open";
    this.#keepTrying(true);
  }

  close(): void {
    this.release();
    this.#state = "closed";
  }

  #keepTrying(isFirst: boolean): void {
    const { clock, log, address } = this.#deps;
    this.#listen().catch((error: unknown) => {
      if (this.#state !== "open") return;
      if (isFirst)
        log.warn("this node cannot listen for peers", { address, reason: errorText(error) });
      this.#retry = clock.after(RETRY_MS, () => this.#keepTrying(false));
    });
  }

  async #listen(): Promise<void> {
    const [, protocol, host, , port] = this.#deps.address.split("/");
    const server = createServer({ noDelay: true }, this.#deps.accept);
    this.#server = server;
    // A connection that cannot be accepted must not end the process.
    server.on("error", () => undefined);
    server.listen({ host, port: Number(port), ipv6Only: protocol === "ip6" });
    await once(server, "listening");
  }
}
