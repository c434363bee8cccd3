/** Carries TCP connections from this machine to the ports of a sandbox, through any node. */
import { once } from "node:events";
import { createServer, type AddressInfo, type Server, type Socket } from "node:net";
import { PassThrough, Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { AppError, errorText } from "../../domain/core.ts";
import type { Client } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";

export interface ForwardedPort {
  /** 0 chooses a free port. */
  readonly local: number;
  readonly port: number;
}

export interface Destination {
  readonly sandboxId: string;
  readonly port: number;
  readonly protocol?: "udp" | undefined;
  /** Otherwise the server sees a client on its loopback. */
  readonly fromOutside?: boolean | undefined;
}

/** Returns what the port sends. @throws AppError port_closed, and those about the sandbox */
export const openTunnel = (
  client: Client,
  { sandboxId, port, protocol, fromOutside }: Destination,
  stream: Readable,
  signal: AbortSignal,
) =>
  client.stream("POST /v1/sandboxes/{id}/ports/{port}", {
    params: { id: sandboxId, port },
    query: { protocol, from: fromOutside ? "outside" : undefined },
    headers: { "content-type": "application/octet-stream" },
    stream,
    sendsAfterResponse: true,
    signal,
    silenceMs: 0,
  });

export async function forwardStdio(io: CliIo, client: Client, to: Destination): Promise<void> {
  const input = Readable.from(io.stdin());
  try {
    for await (const bytes of await openTunnel(client, to, input, io.interrupted))
      await io.write(bytes as Uint8Array);
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).code !== "ECONNRESET" || io.interrupted.aborted)
      throw cause;
    throw new AppError(
      "sandbox_unavailable",
      `the connection to sandbox ${to.sandboxId} was lost`,
      { cause, meta: { sandbox_id: to.sandboxId } },
    );
  } finally {
    input.destroy();
  }
}

export async function forwardSocket(io: CliIo, client: Client, to: Destination, socket: Socket) {
  const closed = new AbortController();
  socket.on("error", () => undefined).once("close", () => closed.abort());
  try {
    // The end of the request destroys its body, while the socket may still have output to send.
    const output = await openTunnel(client, to, socket.pipe(new PassThrough()), closed.signal);
    await pipeline(output, socket, { end: false });
    socket.destroySoon();
  } catch (error) {
    if (socket.destroyed) return;
    io.err(`warning: connection to port ${to.port}: ${errorText(error)}\n`);
    // An orderly end would let the peer take a part of the data for all of it.
    socket.resetAndDestroy();
  }
}

/** @returns the address as it is written in a URL */
async function listen(server: Server, host: string, wanted: number): Promise<string> {
  await once(server.listen(wanted, host), "listening").catch((cause: unknown) => {
    const meta = { hint: "choose another local port with LOCAL:PORT, or a free one with :PORT" };
    throw new AppError("invalid_request", `cannot listen on port ${wanted} of ${host}`, {
      cause,
      meta,
    });
  });
  const { address, family, port } = server.address() as AddressInfo;
  return `${family === "IPv6" ? `[${address}]` : address}:${port}`;
}

/** Listens until Ctrl-C. Each connection looks for the sandbox anew, so it may move meanwhile. */
export async function forwardPorts(
  io: CliIo,
  client: Client,
  {
    sandbox,
    ports,
    address,
  }: { sandbox: string; ports: readonly ForwardedPort[]; address: string },
): Promise<void> {
  const { sandbox_id: sandboxId } = await client.call("GET /v1/sandboxes/{id}", {
    params: { id: sandbox },
  });
  const servers: Server[] = [];
  const sockets = new Set<Socket>();
  try {
    const lines: string[] = [];
    for (const { local, port } of ports) {
      const server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => {
        sockets.add(socket.once("close", () => sockets.delete(socket)));
        void forwardSocket(io, client, { sandboxId, port }, socket);
      });
      servers.push(server);
      lines.push(`forwarding ${await listen(server, address, local)} to port ${port}\n`);
      server.on("error", (error) => io.err(`warning: ${errorText(error)}\n`));
    }
    io.out(lines);
    if (!io.interrupted.aborted) await once(io.interrupted, "abort");
  } finally {
    for (const server of servers) server.close();
    for (const socket of sockets) socket.destroy();
  }
}
