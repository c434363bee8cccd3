/** A failure of a proxy itself, as opposed to one of the server behind it. */
import { errorText } from "../../domain/index.ts";
import { describeProxy, readLogin } from "./proxies.ts";
import { AUTHORITY_ADVICE, AUTHORITY_ERRORS, errorCode } from "../tls-failures.ts";

type ProxyFailure = "unreachable" | "untrusted" | "login" | "refused" | "server" | "silent";

export const LOGIN_STATUS = 407;

/** It has no cause, because errors of libraries hold their options, with the password. */
export class ProxyError extends Error {
  override readonly name = "ProxyError";
  readonly failure: ProxyFailure;
  /** Of the proxy's response, if it has sent one. */
  readonly proxyStatus: number | undefined;

  constructor(url: string, failure: ProxyFailure, what: string, proxyStatus?: number) {
    super(`${describeProxy(url)} ${what}`);
    this.failure = failure;
    this.proxyStatus = proxyStatus;
  }

  get isTransient(): boolean {
    return ["unreachable", "server", "silent"].includes(this.failure);
  }
}

export function connectionError(url: string, error: unknown): ProxyError {
  const code = errorCode(error);
  if (!AUTHORITY_ERRORS.test(code))
    return new ProxyError(url, "unreachable", `cannot be reached: ${errorText(error)}`);
  const what = `has a certificate that is not trusted (${code}): ${AUTHORITY_ADVICE}`;
  return new ProxyError(url, "untrusted", what);
}

export function loginError(url: string): ProxyError {
  const what =
    readLogin(url) === undefined
      ? "demands a login: put USER:PASSWORD@ into its URL"
      : "has refused the login in its URL";
  return new ProxyError(url, "login", what);
}

/** @param target `HOST:PORT` */
export function statusError(url: string, status: number, target: string): ProxyError {
  if (status === LOGIN_STATUS) return loginError(url);
  return status >= 500
    ? new ProxyError(url, "server", `cannot reach ${target} (${status})`, status)
    : new ProxyError(url, "refused", `has refused ${target} (${status})`, status);
}
