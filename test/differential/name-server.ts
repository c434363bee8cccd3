/** The name server of the run's network namespace. It knows no name, so look-ups fail at once. */
import { createSocket } from "node:dgram";
import { once } from "node:events";

const HEADER_BYTES = 12;
const NXDOMAIN_RESPONSE = 0x8183;

export async function startNameServer(): Promise<void> {
  const socket = createSocket("udp4", (query, { port, address }) => {
    if (query.length < HEADER_BYTES) return;
    query.writeUInt16BE(NXDOMAIN_RESPONSE, 2);
    socket.send(query, port, address);
  });
  await once(socket.bind(53, "127.0.0.1"), "listening");
}
