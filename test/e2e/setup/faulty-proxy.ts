/** A TCP proxy before a daemon, which cuts and refuses the connections to processes. */
import { once } from "node:events";
import { type AddressInfo, type Socket, connect, createServer } from "node:net";
import { AppError, OVERLOADED } from "../../../src/domain/index.ts";
import type { TestDaemon } from "../../support/daemon.ts";

const toResponse = (status: string, body: string) =>
  `HTTP/1.1 ${status}\r\nconnection: close\r\nretry-after: 1\r\ncontent-length: ${body.length}\r\n\r\n${body}`;
const overloaded = new AppError("too_many_requests", "overloaded", {
  meta: { reason: OVERLOADED },
});

export const REFUSALS = {
  overloaded: toResponse("429 Too Many Requests", JSON.stringify(overloaded.toProblem("proxy"))),
  gateway: toResponse("502 Bad Gateway", "<html>Bad Gateway</html>"),
  silent: "",
};

/** Returns how many bytes of the part pass before the cut, or undefined for no cut. */
type Cut = (part: Buffer, from: "client" | "daemon") => number | undefined;

export async function startFaultyProxy(daemon: TestDaemon) {
  const sockets = new Set<Socket>();
  const faults = {
    /** Each is the response to one new connection. */
    refusals: [] as string[],
    cut: undefined as Cut | undefined,
    counts: { refused: 0, cut: 0 },
  };
  const track = (socket: Socket) => {
    sockets.add(socket.setNoDelay());
    return socket.on("error", () => undefined).on("close", () => sockets.delete(socket));
  };
  const serve = (client: Socket, head: Buffer): void => {
    const isForProcess = head.includes("/processes/attachment/");
    const refusal = isForProcess ? faults.refusals.shift() : undefined;
    if (refusal !== undefined) {
      faults.counts.refused++;
      return void client.end(refusal);
    }
    const server = track(connect(Number(new URL(daemon.url).port), "127.0.0.1"));
    server.write(head);
    for (const [name, from, to] of [
      ["client", client, server],
      ["daemon", server, client],
    ] as const) {
      from.on("close", () => to.destroySoon());
      from.on("data", (part: Buffer) => {
        const passed = isForProcess ? faults.cut?.(part, name) : undefined;
        to.write(part.subarray(0, passed));
        if (passed === undefined) return;
        faults.counts.cut++;
        from.destroy();
      });
    }
  };
  const listener = createServer((client) =>
    track(client).once("data", (head: Buffer) => serve(client, head)),
  ).listen(0, "127.0.0.1");
  await once(listener, "listening");
  return Object.assign(faults, {
    url: `http://127.0.0.1:${(listener.address() as AddressInfo).port}`,
    close(): void {
      listener.close();
      for (const socket of sockets) socket.destroy();
    },
  });
}

export type FaultyProxy = Awaited<ReturnType<typeof startFaultyProxy>>;
