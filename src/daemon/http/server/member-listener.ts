/** Serves requests that other members forward, each on a connection of its own. */
import type { Duplex } from "node:stream";
import { createListener, type ListenerDeps } from "./server.ts";

export interface MemberListener {
  accept(connection: Duplex): void;
  close(): void;
}

/** @param onPackets takes over a connection for the packets of private networks */
export function openMemberListener(
  deps: ListenerDeps,
  onConnect: (target: string, connection: Duplex, first: Buffer) => void,
): MemberListener {
  const server = createListener(deps, "member");
  server.on("connect", ({ url = "" }, connection, first) => onConnect(url, connection, first));
  const open = new Set<Duplex>();
  return {
    accept(connection) {
      open.add(connection);
      connection.on("error", () => undefined);
      connection.once("close", () => open.delete(connection));
      server.emit("connection", connection);
    },
    close() {
      for (const connection of open) connection.destroy();
    },
  };
}
