/** Makes undici open its connections with `connectTcp`. */
import type { LookupFunction } from "node:net";
import type { ConnectionOptions } from "node:tls";
import { buildConnector } from "undici";
import { connectTcp, type Connect } from "../../system/tcp.ts";

export interface ConnectorOptions extends Pick<
  ConnectionOptions,
  "secureContext" | "rejectUnauthorized"
> {
  /** For the TCP connection, and again for the handshake of TLS. */
  readonly timeout: number;
  readonly lookup?: LookupFunction;
}

export function createConnector(
  { lookup, ...options }: ConnectorOptions,
  connect: Connect = connectTcp,
): buildConnector.connector {
  const startTls = buildConnector(options);
  return (target, done) => {
    const isSecure = target.protocol === "https:";
    const port = Number(target.port || (isSecure ? 443 : 80));
    connect({ host: target.hostname, port, lookup, timeoutMs: options.timeout })
      .then((socket) =>
        isSecure ? startTls({ ...target, httpSocket: socket }, done) : done(null, socket),
      )
      .catch((error: unknown) => done(error as Error, null));
  };
}
