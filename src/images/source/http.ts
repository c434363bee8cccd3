/**
 * Sends requests to registries over HTTP/1.1. Follows redirects itself, so that credentials are
 * only sent to their own host. Every wait has a time limit.
 */
import { BlockList, isIP, type LookupFunction } from "node:net";
import type { SecureContext } from "node:tls";
import { AppError, type ProjectReach, type PullRules } from "../../domain/index.ts";
import { SOURCE_LIMITS } from "../../formats/oci/limits.ts";
import { findProxy, type NamedProxy, type Proxies } from "../../system/outgoing/proxies.ts";
import { LOGIN_STATUS, ProxyError, loginError } from "../../system/outgoing/proxy-error.ts";
import { CERTIFICATE_ERRORS, NO_TLS_ERRORS, errorCode } from "../../system/tls-failures.ts";
import { TransientFailure } from "./retry.ts";
import type { HttpTimeouts, Received, Transport, TransportOptions } from "./transport.ts";
import { describeCause, unreachable } from "./unreachable.ts";

export interface RequestLimits {
  readonly reach?: ProjectReach | undefined;
  readonly rules?: PullRules | undefined;
  /** `host[:port]` of a mirror. The operator has chosen it, so it may have a private address. */
  readonly mirror?: string | undefined;
}

export interface GuardedRequest {
  readonly url: URL;
  readonly method: string;
  readonly usesProxy: boolean;
}

/**
 * Returns the lookup for connections with the request's protocol and port, if they need one.
 * @throws AppError address_not_allowed
 */
export type RequestGuard = (request: GuardedRequest) => Promise<LookupFunction | undefined>;

export interface HttpOptions {
  /** Certificates to trust and to present; those of Node.js by default. */
  readonly secureContext?: SecureContext | undefined;
  /** `host[:port]`, or networks such as 10.0.0.0/8, whose certificates are not checked. */
  readonly insecureHosts: readonly string[];
  readonly timeouts?: Partial<HttpTimeouts> | undefined;
  readonly proxies?: Proxies | undefined;
  /** Limits the requests to the registry, its token server and its redirects. */
  readonly guard?: RequestGuard | undefined;
}

export interface HttpRequest {
  readonly url: URL;
  readonly method?: "GET" | "HEAD";
  readonly headers?: Readonly<Record<string, string>>;
  /** Only sent to the origin of `url`. */
  readonly authorization?: string | undefined;
  /** Sent as a POST, and to the origin of `url` only. */
  readonly form?: URLSearchParams;
  /** Multiplies the time limit for the head of each response. */
  readonly headFactor?: number | undefined;
  readonly signal: AbortSignal;
}

export interface HttpResponse {
  readonly status: number;
  /** Final URL after redirects. */
  readonly url: URL;
  readonly body: AsyncIterable<Uint8Array>;
  header(name: string): string | undefined;
  headers(name: string): readonly string[];
  /** Closes a response whose body is not needed. */
  discard(): Promise<void>;
}

const REDIRECTS = new Set([301, 302, 303, 307, 308]);
const DISCARD_BYTES = 64 * 1024;

async function openTransport(
  options: HttpOptions,
  isChecked: boolean,
  proxy: NamedProxy | undefined,
  lookup: LookupFunction | undefined,
): Promise<Transport> {
  const { timeouts, secureContext } = options;
  const settings: TransportOptions = {
    timeouts: {
      connectMs: timeouts?.connectMs ?? SOURCE_LIMITS.connectTimeoutMs,
      headersMs: timeouts?.headersMs ?? SOURCE_LIMITS.headersTimeoutMs,
      idleMs: timeouts?.idleMs ?? SOURCE_LIMITS.idleTimeoutMs,
    },
    tls: { rejectUnauthorized: isChecked, ...(secureContext && { secureContext }) },
    ...(lookup && { lookup }),
    proxy,
  };
  return (await import("./http-transport.ts")).httpTransport(settings);
}

export class HttpClient {
  readonly #options: HttpOptions;
  /** Opened when they are needed: with and without a proxy, with and without certificate checks. */
  readonly #transports = new Map<string, Promise<Transport>>();
  readonly #insecureHosts: ReadonlySet<string>;
  readonly #insecureNetworks: BlockList;

  constructor(options: HttpOptions) {
    this.#options = options;
    const insecure = options.insecureHosts.map(bareHost);
    this.#insecureHosts = new Set(insecure);
    this.#insecureNetworks = parseNetworks(insecure);
  }

  /** Reports whether `host[:port]` may be used without TLS and without a valid certificate. */
  isInsecure(host: string): boolean {
    if (this.#insecureHosts.has(host)) return true;
    const address = host.replace(/:\d+$/, "").replace(/^\[|\]$/g, "");
    const family = isIP(address);
    return family !== 0 && this.#insecureNetworks.check(address, family === 6 ? "ipv6" : "ipv4");
  }

  /**
   * Returns the response after redirects, with any status.
   * @throws TransientFailure for network errors; AppError registry_unavailable for an invalid
   * certificate or a refused redirect; the signal's reason
   */
  async get(request: HttpRequest): Promise<HttpResponse> {
    let url = request.url;
    for (let hop = 0; hop <= SOURCE_LIMITS.redirects; hop += 1) {
      const isSameOrigin = url.origin === request.url.origin;
      const response = await this.#once(url, request, isSameOrigin);
      const location = REDIRECTS.has(response.status) ? response.header("location") : undefined;
      if (location === undefined) return response;
      await response.discard();
      url = redirectTarget(location, url);
      if (request.form !== undefined && url.origin !== request.url.origin)
        throw unavailable(request.url.host, "redirected a login to another server");
    }
    throw unavailable(url.host, "redirected too often");
  }

  async #once(url: URL, request: HttpRequest, isSameOrigin: boolean): Promise<HttpResponse> {
    const { authorization, signal, form, headFactor } = request;
    const proxy = findProxy(this.#options.proxies, url);
    const headers = {
      "user-agent": "templatecenter",
      ...request.headers,
      ...(isSameOrigin && authorization !== undefined ? { authorization } : {}),
      ...(form === undefined ? {} : { "content-type": "application/x-www-form-urlencoded" }),
    };
    const sent =
      form === undefined
        ? { method: request.method ?? "GET" }
        : ({ method: "POST", body: form.toString() } as const);
    const transport = await this.#transportFor(url, sent.method, proxy);
    try {
      signal.throwIfAborted();
      const response = new RawResponse(
        await transport.request({ url, headers, signal, headFactor, ...sent }),
        url,
      );
      if (proxy === undefined || response.status !== LOGIN_STATUS) return response;
      await response.discard();
      throw loginError(proxy.url);
    } catch (error) {
      throw networkFailure(error, url.host, signal);
    }
  }

  async #transportFor(url: URL, method: string, proxy: NamedProxy | undefined): Promise<Transport> {
    const isChecked = !this.isInsecure(url.host);
    const lookup = await this.#options.guard?.({ url, method, usesProxy: proxy !== undefined });
    const key = [isChecked, proxy?.setting, lookup && url.protocol + url.port].join();
    const transport =
      this.#transports.get(key) ?? openTransport(this.#options, isChecked, proxy, lookup);
    this.#transports.set(key, transport);
    return transport;
  }

  /** Closes all connections, including those in use. */
  async close(): Promise<void> {
    const all = [...this.#transports.values()];
    await Promise.allSettled(all.map(async (transport) => (await transport).close()));
  }
}

class RawResponse implements HttpResponse {
  readonly #data: Received;
  readonly url: URL;

  constructor(data: Received, url: URL) {
    this.#data = data;
    this.url = url;
  }

  get status(): number {
    return this.#data.statusCode;
  }

  get body(): AsyncIterable<Uint8Array> {
    return this.#data.body;
  }

  header(name: string): string | undefined {
    return this.headers(name)[0];
  }

  headers(name: string): readonly string[] {
    const value = this.#data.headers[name];
    return value === undefined ? [] : Array.isArray(value) ? value : [value];
  }

  async discard(): Promise<void> {
    try {
      // Reading a short body keeps the connection for the next request.
      let seen = 0;
      for await (const bytes of this.body) if ((seen += bytes.length) > DISCARD_BYTES) return;
    } catch {
      // The body was not needed, so an error of the connection does not matter.
    }
  }
}

/** Drops what people add to a host: the protocol, as in a URL, and a slash at the end. */
const bareHost = (text: string): string =>
  text
    .trim()
    .toLowerCase()
    .replace(/^https?:\/\//, "")
    .replace(/\/$/, "");

function parseNetworks(hosts: readonly string[]): BlockList {
  const networks = new BlockList();
  for (const host of hosts) {
    const [address = "", bits = ""] = host.split("/");
    const family = isIP(address);
    const isNetwork = /^\d{1,3}$/.test(bits) && Number(bits) <= (family === 6 ? 128 : 32);
    if (family !== 0 && isNetwork) {
      networks.addSubnet(address, Number(bits), family === 6 ? "ipv6" : "ipv4");
    }
  }
  return networks;
}

function redirectTarget(location: string, from: URL): URL {
  if (!URL.canParse(location, from.href))
    throw unavailable(from.host, "redirected to an invalid address");
  const to = new URL(location, from);
  if (to.protocol !== "https:" && to.protocol !== "http:") {
    throw unavailable(from.host, "redirected to another protocol");
  }
  if (from.protocol === "https:" && to.protocol === "http:") {
    throw unavailable(from.host, "redirected from https to http");
  }
  // Credentials in a redirect's address would let the server make this node send them to any host.
  to.username = "";
  to.password = "";
  to.hash = "";
  return to;
}

export const unavailable = (
  host: string,
  what: string,
  options: { status?: number; cause?: unknown } = {},
): AppError =>
  new AppError("registry_unavailable", `registry ${host}: ${what}`, {
    meta: { host, ...(options.status === undefined ? {} : { status: options.status }) },
    cause: options.cause,
  });

/** Converts errors of the HTTP client. */
export function networkFailure(error: unknown, host: string, signal: AbortSignal): unknown {
  if (signal.aborted) return signal.reason;
  if (error instanceof AppError || error instanceof TransientFailure) return error;
  if (error instanceof ProxyError) {
    const failure = unreachable(host, error.message);
    // After a refused tunnel, an insecure registry is tried with plain HTTP.
    return error.isTransient || error.failure === "refused"
      ? new TransientFailure(failure)
      : failure;
  }
  const code = errorCode(error);
  if (CERTIFICATE_ERRORS.test(code)) {
    const advice =
      "name its CA with registry_ca_file, or the host in insecure_registries; " +
      "the CA of a proxy that inspects HTTPS belongs in ca_file";
    return unavailable(host, `its certificate is not trusted; ${advice}`, { cause: error });
  }
  if (NO_TLS_ERRORS.test(code)) {
    const what = "it does not use TLS; write http:// before the image, or list it as insecure";
    return new TransientFailure(unavailable(host, what));
  }
  const failure = unreachable(host, describeCause(error), error);
  return code === "ENOTFOUND" ? failure : new TransientFailure(failure);
}
