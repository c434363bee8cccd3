/** The hosts of secrets and HTTP rules: `api.example.com`, `*.example.com`, `example.com:8443`. */

export const HTTP_PORTS = { http: 80, https: 443 } as const;

/** The server of a request. */
export interface HttpOrigin {
  readonly scheme: keyof typeof HTTP_PORTS;
  /** In lower case, without a final dot. */
  readonly host: string;
  readonly port: number;
}

/**
 * Reports whether a text names a domain: not an address or CIDR, labels of 1 to 63
 * characters without leading or trailing dash, shorter than 255, optionally after `*.`.
 */
export function isDomain(text: string): boolean {
  const name = text.startsWith("*.") ? text.slice(2) : text;
  if (name === "" || text.length >= 255 || /[/:]/.test(name)) return false;
  // Top-level domains begin with a letter, so this is an address that is mistyped.
  if (/(^|\.)\d[^.]*$/.test(name)) return false;
  return name
    .split(".")
    .every((label) => /^[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?$/.test(label));
}

/** Also reads a `Host` header. */
export function splitHostPort(text: string): { host: string; port: number | undefined } {
  const [, host = text, port] = /^(.*):(\d{1,5})$/.exec(text) ?? [];
  return {
    host: host.toLowerCase().replace(/\.$/, ""),
    port: port === undefined ? undefined : Number(port),
  };
}

export function isHostPattern(text: string): boolean {
  const { host, port = 1 } = splitHostPort(text);
  return isDomain(host) && port >= 1 && port <= 65_535;
}

export const isOfDomain = (name: string, domain: string): boolean =>
  domain.startsWith("*") ? name.endsWith(domain.slice(1)) : name === domain;

export function matchesOrigin(pattern: string, origin: HttpOrigin): boolean {
  const { host, port = HTTP_PORTS[origin.scheme] } = splitHostPort(pattern);
  return port === origin.port && isOfDomain(origin.host, host);
}
