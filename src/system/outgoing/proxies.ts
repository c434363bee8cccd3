/** Decides which proxy a connection takes, from the node's settings and the usual variables. */
import { AppError, bypassesProxy, type NodeNetwork } from "../../domain/index.ts";

type Environment = Readonly<Record<string, string | undefined>>;

export interface Endpoint {
  readonly host: string;
  readonly port: number;
}

export interface NamedProxy {
  /** May have a password: show only `describeProxy`. */
  readonly url: string;
  /** The key or variable that names it. */
  readonly setting: string;
}

/** The proxies of the daemon's own requests. */
export interface Proxies {
  readonly http: NamedProxy | undefined;
  readonly https: NamedProxy | undefined;
  /** Hosts that are reached directly. */
  readonly except: readonly string[];
}

/** The daemon's settings of these names. */
export interface ProxyConfig {
  readonly proxy: string;
  readonly no_proxy: readonly string[];
}

interface GuestProxyConfig extends ProxyConfig {
  readonly guest_proxy: string;
}

/** Services on the host itself are never behind a proxy. */
const OWN = ["localhost", "127.0.0.1", "::1"];
const DEFAULT_PORTS: Readonly<Record<string, number>> = { "http:": 80, "https:": 443 };
const SOCKS_PORT = 1_080;

export function toEndpoint(url: string | URL): Endpoint {
  const { hostname, port, protocol } = new URL(url);
  return {
    host: hostname.replaceAll(/[[\]]/g, "").toLowerCase(),
    port: Number(port || (DEFAULT_PORTS[protocol] ?? SOCKS_PORT)),
  };
}

export const describeProxy = (url: string): string => `the proxy ${new URL(url).host}`;

/** A SOCKS proxy has only tunnels. */
export const speaksHttp = (url: string): boolean => !/^socks/i.test(url);

/** Returns `USER:PASSWORD`, or undefined without a login. */
export function readLogin(url: string): string | undefined {
  const { username, password } = new URL(url);
  return username === "" ? undefined : decodeURIComponent(`${username}:${password}`);
}

function isUsable({ url }: NamedProxy): boolean {
  try {
    readLogin(url);
    return new URL(url).host !== "";
  } catch {
    return false;
  }
}

/** Does not quote the URL, because it may have a password. @throws AppError config_invalid */
export function assertUsable(proxy: NamedProxy): void {
  if (isUsable(proxy)) return;
  const form = "a URL such as http://HOST:PORT, with a password percent-encoded";
  throw new AppError("config_invalid", `${proxy.setting} must be ${form}`);
}

const readVariable = (environment: Environment, name: string): string =>
  environment[name.toLowerCase()] ?? environment[name] ?? "";

function readProxyVariable(environment: Environment, setting: string): NamedProxy | undefined {
  const url = readVariable(environment, setting);
  return url === "" ? undefined : { url, setting };
}

/** The key `proxy` wins over the variables. Returns undefined when nothing names a proxy. */
export function readProxies(config: ProxyConfig, environment: Environment): Proxies | undefined {
  const own = config.proxy === "" ? undefined : { url: config.proxy, setting: "proxy" };
  const http = own ?? readProxyVariable(environment, "HTTP_PROXY");
  const https = own ?? readProxyVariable(environment, "HTTPS_PROXY");
  if (http === undefined && https === undefined) return undefined;
  const listed = readVariable(environment, "NO_PROXY").split(/[,\s]/).filter(Boolean);
  return { http, https, except: [...config.no_proxy, ...listed, ...OWN] };
}

/** Returns undefined for a direct connection. @throws AppError config_invalid */
export function findProxy(proxies: Proxies | undefined, url: URL): NamedProxy | undefined {
  const proxy = url.protocol === "https:" ? proxies?.https : proxies?.http;
  if (proxy === undefined) return undefined;
  assertUsable(proxy);
  const { host, port } = toEndpoint(url);
  return bypassesProxy(proxies?.except ?? [], host, port) ? undefined : proxy;
}

export function findGuestProxy(config: Omit<GuestProxyConfig, "no_proxy">): NamedProxy | undefined {
  const setting = config.guest_proxy === "" ? "proxy" : "guest_proxy";
  return config[setting] === "" ? undefined : { url: config[setting], setting };
}

/** Gives a node's network its proxy. Guests may reach the daemon's proxies too, so it lists all. */
export function toGuestProxies(
  config: GuestProxyConfig,
  environment: Environment,
): Pick<NodeNetwork, "proxy" | "proxyExceptions" | "knownProxies"> {
  const own = findGuestProxy(config);
  const { http, https } = readProxies(config, environment) ?? {};
  const all = [own, http, https].flatMap((proxy) => proxy ?? []).filter(isUsable);
  return {
    ...(own && { proxy: own.url, proxyExceptions: config.no_proxy }),
    ...(all.length > 0 && { knownProxies: all.map(({ url }) => toEndpoint(url)) }),
  };
}

/** Passes the key `proxy` on to a program that the daemon or a command runs. */
export function toProxyVariables(
  config: ProxyConfig,
  environment: Environment,
): Record<string, string> {
  if (config.proxy === "") return {};
  // With this scheme the proxy resolves the names, as it does for the daemon.
  const url = config.proxy.replace(/^socks5:/i, "socks5h:");
  const except = readProxies(config, environment)?.except.join(",") ?? "";
  const values = Object.entries({ http_proxy: url, https_proxy: url, no_proxy: except });
  return Object.fromEntries(
    values.flatMap(([name, value]) =>
      [name, name.toUpperCase()].map((variable) => [variable, value]),
    ),
  );
}
