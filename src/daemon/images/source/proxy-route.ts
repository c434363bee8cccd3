/** Chooses between direct connections and the proxies of the environment, with undici. */
import { Agent, EnvHttpProxyAgent, type Dispatcher } from "undici";
import { AppError } from "../../../domain/index.ts";
import type { Proxies } from "./proxies.ts";

/** Gives the connections for a protocol. */
type Route = (protocol: string) => Dispatcher;

/** Does not quote the address, because it may have a password. */
function assertAddress(variable: string, address: string): void {
  if (address === "" || (URL.canParse(address) && new URL(address).host !== "")) return;
  throw new AppError(
    "config_invalid",
    `${variable} must be a URL such as http://HOST:PORT, with a password percent-encoded`,
  );
}

/** @throws AppError config_invalid */
export function createRoute(options: Agent.Options, proxies: Proxies | undefined): Route {
  const direct = new Agent(options);
  if (proxies === undefined) return () => direct;
  const { connect } = options;
  const requestTls = typeof connect === "object" ? connect : {};
  const { http: httpProxy, https: httpsProxy, except: noProxy } = proxies;
  assertAddress("HTTP_PROXY", httpProxy);
  assertAddress("HTTPS_PROXY", httpsProxy);
  // Many proxies allow tunnels to port 443 only.
  const tunnel = { requestTls, proxyTunnel: false };
  const proxied = new EnvHttpProxyAgent({ ...options, ...tunnel, httpProxy, httpsProxy, noProxy });
  return (protocol) => ((protocol === "https:" ? httpsProxy : httpProxy) === "" ? direct : proxied);
}
