/** Interface of the connections to registries, direct or through a proxy. */
import type { LookupFunction } from "node:net";
import type { SecureContext } from "node:tls";
import type { NamedProxy } from "../../system/outgoing/proxies.ts";

export interface HttpTimeouts {
  readonly connectMs: number;
  readonly headersMs: number;
  /** Time between two pieces of a body, while its reader waits. */
  readonly idleMs: number;
}

export interface TransportOptions {
  readonly timeouts: HttpTimeouts;
  /** Resolves the names of direct connections. */
  readonly lookup?: LookupFunction;
  readonly proxy?: NamedProxy | undefined;
  readonly tls: { readonly rejectUnauthorized: boolean; readonly secureContext?: SecureContext };
}

export interface Sent {
  readonly url: URL;
  readonly method: "GET" | "HEAD" | "POST";
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: string;
  /** Multiplies `headersMs`. */
  readonly headFactor?: number | undefined;
  readonly signal: AbortSignal;
}

/** The server has accepted a request, and has not begun its response in time. */
export class HeadTimeout extends Error {
  readonly code = "ETIMEDOUT";
}

export interface Received {
  readonly statusCode: number;
  readonly headers: Readonly<Record<string, string | string[] | undefined>>;
  /** Leaving the iteration early closes the connection. */
  readonly body: AsyncIterable<Uint8Array>;
}

export interface Transport {
  request(sent: Sent): Promise<Received>;
  /** Closes all connections, including those in use. */
  close(): Promise<void>;
}
