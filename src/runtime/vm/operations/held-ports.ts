/**
 * Listens on the host ports of a sleeping sandbox. A connection wakes the sandbox, and is then
 * passed on to the port of its new VM.
 */
import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";
import type { PortMap } from "../hypervisor.ts";

/**
 * Guests' filters recognize a listener with this backlog as a sandbox's port, and keep other guests
 * away from it (native/host/netfilter/host-ports.c). Node.js cannot set the mark that QEMU's have.
 */
const SANDBOX_BACKLOG = 1;

const ignore = (): void => undefined;

export class HeldPorts {
  readonly #wake: () => Promise<PortMap>;
  readonly #servers = new Map<string, Server>();

  /** @param wake resolves with the ports of the running VM */
  constructor(wake: () => Promise<PortMap>) {
    this.#wake = wake;
  }

  /**
   * Opens the ports that are not open yet.
   * @throws Error when one is taken; the others are open then
   */
  async open(ports: PortMap): Promise<void> {
    const opening = Object.entries(ports).map(async ([guestPort, address]) => {
      if (this.#servers.has(guestPort)) return;
      const options = { allowHalfOpen: true, pauseOnConnect: true, noDelay: true };
      const server = createServer(options, (client) => void this.#pass(client, guestPort));
      this.#servers.set(guestPort, server.on("error", ignore).unref());
      server.listen({ ...address, backlog: SANDBOX_BACKLOG });
      await once(server, "listening").catch((error: unknown) => {
        this.#servers.delete(guestPort);
        throw error;
      });
    });
    await Promise.allSettled(opening);
    await Promise.all(opening);
  }

  /** Frees the ports at once. Accepted connections go on. */
  close(): void {
    for (const server of this.#servers.values()) server.close();
    this.#servers.clear();
  }

  async #pass(client: Socket, guestPort: string): Promise<void> {
    client.on("error", ignore).unref();
    const address = (await this.#wake().catch(ignore))?.[guestPort];
    if (address === undefined || client.destroyed) return void client.destroy();
    const vm = connect({ ...address, allowHalfOpen: true, noDelay: true }).unref();
    vm.on("error", () => client.destroy());
    client.on("error", () => vm.destroy());
    client.pipe(vm).pipe(client);
  }
}
