/** Applies a sandbox's settings for requests to its ports: another Host header, and TLS. */
import { once } from "node:events";
import type { OutgoingHttpHeaders } from "node:http";
import type { Duplex } from "node:stream";
import { connect } from "node:tls";
import { AppError, PORT_PLACEHOLDER, type SandboxInfo } from "../../../domain/index.ts";

const HANDSHAKE_MS = 30_000;

export function withRequestHost(
  headers: OutgoingHttpHeaders,
  { request_host }: SandboxInfo,
  port: number,
): OutgoingHttpHeaders {
  if (request_host === undefined) return headers;
  const host = request_host.replaceAll(PORT_PLACEHOLDER, String(port));
  return { ...headers, host, "x-forwarded-host": headers["x-forwarded-host"] ?? headers.host };
}

/** @throws AppError sandbox_unavailable if the port should speak TLS, and does not */
export async function securePort(
  socket: Duplex,
  { https_ports }: SandboxInfo,
  port: number,
): Promise<Duplex> {
  if (https_ports?.includes(port) !== true) return socket;
  // The connection leads into the guest and nowhere else, so any certificate will do.
  const secure = connect({ socket, rejectUnauthorized: false, ALPNProtocols: ["http/1.1"] });
  socket.on("error", (error) => secure.destroy(error));
  secure.on("error", () => undefined).once("close", () => socket.destroy());
  try {
    await once(secure, "secureConnect", { signal: AbortSignal.timeout(HANDSHAKE_MS) });
    return secure;
  } catch (cause) {
    secure.destroy();
    throw new AppError("sandbox_unavailable", `port ${port} does not speak HTTPS`, { cause });
  }
}
