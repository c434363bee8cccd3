/** Passes TCP connections to a port on loopback, and keeps all bytes of both directions. */
import { once } from "node:events";
import { connect, createServer, type AddressInfo, type Socket } from "node:net";

export async function openRecordingRelay(target: number) {
  const streams: Buffer[][] = [];
  const sockets = new Set<Socket>();
  const pass = (from: Socket, to: Socket) => {
    const chunks: Buffer[] = [];
    streams.push(chunks);
    sockets.add(from);
    from.on("data", (bytes: Buffer) => chunks.push(bytes)).on("error", () => to.destroy());
    from.pipe(to);
  };
  const server = createServer((caller) => {
    const called = connect(target, "127.0.0.1");
    pass(caller, called);
    pass(called, caller);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    port: (server.address() as AddressInfo).port,
    /** What the caller sent, and then what it got, for each connection. */
    recorded: (): Buffer[] => streams.map((chunks) => Buffer.concat(chunks)),
    close(): void {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}
