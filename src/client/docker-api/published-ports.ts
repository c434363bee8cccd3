/** Listens on this machine for the published ports of containers that were created here. */
import { once } from "node:events";
import { createServer, type AddressInfo, type Server } from "node:net";
import { errorText, tcpPorts } from "../../domain/index.ts";
import type { Client } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import { forwardSocket } from "../sandboxes/port-tunnel.ts";
import { type ContainerConfig, unsupported } from "./container-config.ts";
import type { ClientData } from "./client-data.ts";
import type { Container } from "./containers.ts";
import { DockerError } from "./errors.ts";
import type { Signatures } from "./signatures.ts";

async function listenOn(host: string, port: number): Promise<Server> {
  const server = createServer({ allowHalfOpen: true, noDelay: true });
  await once(server.listen(port, host), "listening").catch((error: unknown) => {
    const why =
      (error as NodeJS.ErrnoException).code === "EADDRINUSE"
        ? "port is already allocated"
        : errorText(error);
    throw new DockerError(500, `Bind for ${host}:${port} failed: ${why}`);
  });
  return server.on("error", () => undefined);
}

export class PublishedPorts {
  readonly #signatures: Signatures;
  readonly #io: CliIo;
  readonly #client: Client;
  readonly #servers = new Map<string, Server[]>();
  /** Free ports that were chosen for containers, which need not listen yet. */
  readonly #chosen = new Set<number>();

  constructor(io: CliIo, client: Client, signatures: Signatures) {
    this.#io = io;
    this.#client = client;
    this.#signatures = signatures;
  }

  async #findFreePort(host: string): Promise<number> {
    for (let attempt = 1; ; attempt++) {
      const server = await listenOn(host, 0);
      const { port } = server.address() as AddressInfo;
      server.close();
      if (this.#chosen.has(port) && attempt < 100) continue;
      this.#chosen.add(port);
      return port;
    }
  }

  /** Free ports are chosen at the creation, so that the cluster stores them. */
  async choose({
    ExposedPorts = {},
    HostConfig: { PortBindings, PublishAllPorts },
  }: ContainerConfig) {
    const exposed = PublishAllPorts ? tcpPorts(Object.keys(ExposedPorts)) : [];
    const wanted = {
      ...Object.fromEntries(exposed.map((port) => [`${port}/tcp`, [{ HostIp: "", HostPort: "" }]])),
      ...PortBindings,
    };
    const ports: ClientData["ports"] = [];
    for (const [key, bindings] of Object.entries(wanted)) {
      const [port] = tcpPorts([key]);
      if (port === undefined) throw unsupported(`publishing the port ${key}`);
      for (const { HostIp, HostPort } of bindings) {
        const host = HostIp || "127.0.0.1";
        ports.push({ port, host, local: Number(HostPort) || (await this.#findFreePort(host)) });
      }
    }
    return ports;
  }

  /** @throws DockerError if a port is taken */
  async open(container: Container): Promise<void> {
    const {
      ports,
      sandbox: { sandbox_id: sandboxId },
    } = container;
    if (
      ports.length === 0 ||
      this.#servers.has(sandboxId) ||
      !this.#signatures.isSignedHere(container)
    )
      return;
    const servers: Server[] = [];
    this.#servers.set(sandboxId, servers);
    try {
      for (const { port, host, local } of ports) {
        const server = await listenOn(host, local);
        servers.push(
          server.on(
            "connection",
            (socket) => void forwardSocket(this.#io, this.#client, { sandboxId, port }, socket),
          ),
        );
        this.#chosen.delete(local);
      }
    } catch (error) {
      this.close(sandboxId);
      throw error;
    }
  }

  close(sandboxId: string): void {
    for (const server of this.#servers.get(sandboxId) ?? []) server.close();
    this.#servers.delete(sandboxId);
  }
}
