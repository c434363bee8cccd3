/** Tells requests that may have come through a load balancer from those for this very node. */
import { hostName } from "./host-name.ts";
import { listenerKind, type AppContext } from "./ports.ts";

const LOOPBACK = /^(?:localhost|127(?:\.\d+){3}|::1)$/;

/**
 * Returns the host and port that the client has used, unless these are the listener's own. The
 * client's next request to that address may reach another node.
 */
export function findSharedAddress(c: AppContext): string | undefined {
  const socket = c.env?.incoming?.socket;
  if (socket === undefined || listenerKind(c) !== "tcp") return undefined;
  const { host, port } = new URL(c.req.url);
  const name = hostName(host);
  const isOwnName = LOOPBACK.test(name) || socket.localAddress?.replace(/^::ffff:/, "") === name;
  const isOwnPort = Number(port || ("encrypted" in socket ? 443 : 80)) === socket.localPort;
  return isOwnName && isOwnPort ? undefined : host;
}
