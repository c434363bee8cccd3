/** Chooses between direct connections and the proxies of the environment, with undici. */
import { Agent, EnvHttpProxyAgent, Pool, type Dispatcher } from "undici";
import { AppError } from "../../../domain/index.ts";
import { createConnector, type ConnectorOptions } from "./connector.ts";
import type { Proxies } from "./proxies.ts";

/** Gives the connections for a protocol. */
type Route = (protocol: string) => Dispatcher;

type RouteOptions = Omit<Agent.Options, "connect"> & { readonly connect: ConnectorOptions };

/** Does not quote the address, because it may have a password. */
function assertAddress(variable: string, address: string): void {
  if (address === "" || (URL.canParse(address) && new URL(address).host !== "")) return;
  throw new AppError(
    "config_invalid",
    `${variable} must be a URL such as http://HOST:PORT, with a password percent-encoded`,
  );
}

/** @throws AppError config_invalid */
export function createRoute(given: RouteOptions, proxies: Proxies | undefined): Route {
  const options = { ...given, connect: createConnector(given.connect) };
  const direct = new Agent(options);
  if (proxies === undefined) return () => direct;
  const requestTls = given.connect;
  const { http: httpProxy, https: httpsProxy, except: noProxy } = proxies;
  assertAddress("HTTP_PROXY", httpProxy);
  assertAddress("HTTPS_PROXY", httpsProxy);
  const connect = createConnector({ timeout: given.connect.timeout });
  // undici asks `clientFactory` for the connections of tunnels, and `factory` for all others.
  const proxyUrls = [httpProxy, httpsProxy].filter(Boolean).map((url) => new URL(url).href);
  const clientFactory = (origin: string | URL) => new Pool(origin, { connect });
  const factory = (origin: string | URL, settings: object) =>
    proxyUrls.includes(origin as string) ? clientFactory(origin) : new Pool(origin, settings);
  // It takes no connector for a SOCKS proxy, whose addresses Node.js therefore tries in turn.
  const proxyTls: object = { autoSelectFamilyAttemptTimeout: 2_000 };
  // Many proxies allow tunnels to port 443 only.
  const tunnel = { requestTls, proxyTls, proxyTunnel: false, clientFactory, factory };
  const proxied = new EnvHttpProxyAgent({ ...options, ...tunnel, httpProxy, httpsProxy, noProxy });
  return (protocol) => ((protocol === "https:" ? httpsProxy : httpProxy) === "" ? direct : proxied);
}
