/** Connects to registries through the proxies of the environment. */
import type { Proxies } from "./proxies.ts";
import { createRoute } from "./proxy-route.ts";
import type { Transport, TransportOptions } from "./transport.ts";

export function proxyTransport(
  { timeouts, tls, lookup }: TransportOptions,
  proxies: Proxies,
): Transport {
  const connect = { timeout: timeouts.connectMs, ...tls, ...(lookup && { lookup }) };
  const waits = { headersTimeout: timeouts.headersMs, bodyTimeout: timeouts.idleMs };
  const route = createRoute({ connect, ...waits, allowH2: false }, proxies);
  return {
    async request({ url, ...rest }) {
      const path = `${url.pathname}${url.search}`;
      const response = await route(url.protocol).request({ origin: url.origin, path, ...rest });
      // Without a listener, an error of an unread body would end the process. Readers also receive
      // the error.
      response.body.on("error", () => undefined);
      return response;
    },
    async close() {
      const agents = new Set(["http:", "https:"].map(route));
      await Promise.all([...agents].map((agent) => agent.destroy()));
    },
  };
}
