/** Proxies for registries, from the variables that curl, docker and skopeo use as well. */
export interface Proxies {
  /** Address of the proxy for plain HTTP; blank for none. */
  readonly http: string;
  readonly https: string;
  /** Hosts that are reached directly, separated by commas. */
  readonly except: string;
}

/** Services on the host itself are never behind a proxy. */
const OWN = "localhost,127.0.0.1,[::1]";

/** Returns undefined when the environment names no proxy. */
export function readProxies(
  environment: Readonly<Record<string, string | undefined>>,
): Proxies | undefined {
  const readVariable = (name: string): string =>
    environment[name] ?? environment[name.toUpperCase()] ?? "";
  const [http, https, except] = ["http_proxy", "https_proxy", "no_proxy"].map(readVariable);
  if (!http && !https) return undefined;
  return { http: http ?? "", https: https ?? "", except: except ? `${except},${OWN}` : OWN };
}
