/**
 * Sends webhooks' requests with the proxies and the CAs of pulls. Follows no redirect, always
 * checks certificates, and keeps nothing of a response but its status and `Retry-After`.
 */
import type { SecureContext } from "node:tls";
import type { Dispatcher } from "undici";
import {
  WEBHOOK_LIMITS,
  errorText,
  isAppError,
  type Clock,
  type Log,
  withTimeLimit,
} from "../../domain/index.ts";
import type { Post, PostResult } from "../control/webhooks/ports.ts";
import { findProxy, readProxies, type ProxyConfig } from "../../system/outgoing/proxies.ts";
import {
  AUTHORITY_ADVICE,
  CERTIFICATE_ERRORS,
  NO_TLS_ERRORS,
  errorCode,
} from "../../system/tls-failures.ts";
import { createRoute } from "../../images/source/proxy-route.ts";
import { serverTrustPaths, type TrustConfig } from "../../images/source/search-paths.ts";
import { parseRetryAfter } from "../../images/source/retry.ts";
import { TrustStore } from "../../images/source/trust.ts";
import { type Limits, guardRequest } from "../proxy/request-guard.ts";

const { responseMs } = WEBHOOK_LIMITS;
const ERROR_CHARACTERS = 200;

export interface WebhookClient {
  /** Never rejects. */
  post(request: Post, limits?: Limits): Promise<PostResult>;
  close(): Promise<void>;
}

export interface WebhookClientDeps {
  readonly config: ProxyConfig & TrustConfig;
  readonly environment: Readonly<Record<string, string | undefined>>;
  readonly version: string;
  readonly clock: Clock;
  readonly log: Log;
}

function describeFailure(error: unknown): PostResult {
  if (isAppError(error, "address_not_allowed")) return { error: error.message };
  const code = errorCode(error);
  if (NO_TLS_ERRORS.test(code)) return { error: "the receiver does not use TLS: try http://" };
  if (CERTIFICATE_ERRORS.test(code)) {
    return { error: `the receiver's certificate is not trusted (${code}): ${AUTHORITY_ADVICE}` };
  }
  return { error: `the request failed: ${errorText(error)}`.slice(0, ERROR_CHARACTERS) };
}

export function createWebhookClient(deps: WebhookClientDeps): WebhookClient {
  const { config, environment, version, clock, log } = deps;
  const trust = new TrustStore(serverTrustPaths(environment, config), log);
  /** By the way and the addresses that a connection may have, because connections are reused. */
  const pools = new Map<string, Map<SecureContext | undefined, Dispatcher>>();

  const agentFor = async (url: URL, limits: Limits | undefined) => {
    const { protocol, host } = url;
    const proxy = findProxy(readProxies(config, environment), url);
    const usesProxy = proxy !== undefined;
    const lookup = limits && (await guardRequest(limits, { url, method: "POST", usesProxy }));
    const { name, private_addresses, network } = limits?.reach ?? {};
    const guarded = lookup && [name, private_addresses, network, url.port];
    const poolKey = JSON.stringify([protocol, proxy?.setting, guarded]);
    const routes = pools.get(poolKey) ?? new Map<SecureContext | undefined, Dispatcher>();
    pools.set(poolKey, routes);
    const mayUseTls = protocol === "https:" || proxy !== undefined;
    const secureContext = mayUseTls ? await trust.contextFor(host) : undefined;
    const connect = {
      timeout: responseMs,
      ...(secureContext && { secureContext }),
      ...(lookup && { lookup }),
    };
    const route =
      routes.get(secureContext) ?? createRoute({ connect, allowH2: false }, protocol, proxy);
    routes.set(secureContext, route);
    return route;
  };
  const send = async (
    { url, headers, body }: Post,
    limits: Limits | undefined,
    signal: AbortSignal,
  ): Promise<PostResult> => {
    const to = new URL(url);
    const agent = await agentFor(to, limits);
    const response = await agent.request({
      origin: to.origin,
      path: to.pathname + to.search,
      method: "POST",
      body,
      signal,
      headers: { ...headers, "user-agent": `templatecenter/${version}` },
    });
    // The status decides. A body that is still arriving would only keep the connection busy.
    response.body.on("error", () => undefined).destroy();
    const status = response.statusCode;
    if (status >= 200 && status < 300) return {};
    const [retryAfter] = [response.headers["retry-after"]].flat();
    const note = status >= 300 && status < 400 ? ", and redirects are not followed" : "";
    const error = `the receiver responded with ${status}${note}`;
    return { error, retryAfterMs: parseRetryAfter(retryAfter, clock.now()) };
  };
  return {
    async post(request, limits) {
      const post = (signal: AbortSignal) => send(request, limits, signal).catch(describeFailure);
      const result = await withTimeLimit(post, { clock, ms: responseMs });
      return result ?? { error: `no response within ${responseMs / 1_000} s` };
    },
    async close() {
      const routes = [...pools.values()].flatMap((pool) => [...pool.values()]);
      await Promise.allSettled(routes.map((route) => route.destroy()));
    },
  };
}
