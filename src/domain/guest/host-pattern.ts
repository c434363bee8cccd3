/** The hosts of secrets and HTTP rules: `api.example.com`, `*.example.com`, `example.com:8443`. */
import { z } from "zod";
import { isDomain } from "./network-rules.ts";

export const HTTP_PORTS = { http: 80, https: 443 } as const;

/** The server of a request. */
export interface HttpOrigin {
  readonly scheme: keyof typeof HTTP_PORTS;
  /** In lower case, without a final dot. */
  readonly host: string;
  readonly port: number;
}

/** Also reads a `Host` header. */
export function splitHostPort(text: string): { host: string; port: number | undefined } {
  const [, host = text, port] = /^(.*):(\d{1,5})$/.exec(text) ?? [];
  return {
    host: host.toLowerCase().replace(/\.$/, ""),
    port: port === undefined ? undefined : Number(port),
  };
}

function isHostPattern(text: string): boolean {
  const { host, port = 1 } = splitHostPort(text);
  return isDomain(host) && port >= 1 && port <= 65_535;
}

export const hostPatternSchema = z
  .string()
  .max(260)
  .refine(
    isHostPattern,
    "must be a host such as api.example.com, *.example.com or example.com:8443",
  );

export const isOfDomain = (name: string, domain: string): boolean =>
  domain.startsWith("*") ? name.endsWith(domain.slice(1)) : name === domain;

export function matchesOrigin(pattern: string, origin: HttpOrigin): boolean {
  const { host, port = HTTP_PORTS[origin.scheme] } = splitHostPort(pattern);
  return port === origin.port && isOfDomain(origin.host, host);
}
