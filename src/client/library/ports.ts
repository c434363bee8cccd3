/** Gives a port of a sandbox an address on this machine. */
import { once } from "node:events";
import { type AddressInfo, type Socket, createServer } from "node:net";
import { invalidField } from "../../domain/core.ts";
import type { Client } from "../api/client.ts";
import { forwardSocket } from "../sandboxes/port-tunnel.ts";
import { SILENT_IO } from "./connection.ts";
import type { ForwardOptions, ForwardedPort } from "./types.ts";

const HOST = "127.0.0.1";

/** A tunnel works with any node, and needs neither a token in the URL nor a name in DNS. */
export async function forwardPort(
  client: Client,
  sandboxId: string,
  port: number,
  { localPort = 0 }: ForwardOptions = {},
): Promise<ForwardedPort> {
  if (!Number.isInteger(port) || port < 1 || port > 65_535)
    throw invalidField("/port", "must be a number from 1 to 65535");
  // A connection could report a missing sandbox only by a reset.
  await client.call("GET /v1/sandboxes/{id}", { params: { id: sandboxId } });
  const sockets = new Set<Socket>();
  const server = createServer({ allowHalfOpen: true, noDelay: true }, (socket) => {
    sockets.add(socket.once("close", () => sockets.delete(socket)));
    void forwardSocket(SILENT_IO, client, { sandboxId, port }, socket);
  });
  await once(server.listen({ port: localPort, host: HOST }), "listening");
  server.on("error", (error) => process.emitWarning(error));
  const local = (server.address() as AddressInfo).port;
  return {
    host: HOST,
    port: local,
    url: `http://${HOST}:${local}`,
    close() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}
