/** Serves requests that other members forward, each on a connection of its own. */
import type { Duplex } from "node:stream";
import { createListener, type ListenerDeps } from "./server.ts";

export interface MemberListener {
  accept(connection: Duplex): void;
  close(): void;
}

export function openMemberListener(deps: ListenerDeps): MemberListener {
  const server = createListener(deps, "member");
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
