/** Reads the host name that a client has used, and whether it leads only to this node. */
import { listenerKind, type AppContext } from "./ports.ts";

const LOOPBACK = /^(?:localhost|127(?:\.\d+){3}|::1)$/;

/**
 * Extracts the lower-case host name from a Host header, without port, brackets and trailing dot.
 */
export function hostName(header: string): string {
  const text = header.trim().toLowerCase();
  const bracketed = /^\[([^\]]*)\](?::\d*)?$/.exec(text);
  if (bracketed !== null) return bracketed[1] ?? "";
  return text.replace(/:\d*$/, "").replace(/\.$/, "");
}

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
