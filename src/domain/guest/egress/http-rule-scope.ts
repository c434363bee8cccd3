/** Compares the requests that HTTP rules apply to. */
import { HTTP_PORTS, isOfDomain, splitHostPort } from "../network/host-pattern.ts";
import type { HttpRule } from "./http-rule.ts";

/**
 * Matches a pattern that was split at its `*`. The first place of each part leaves the most room
 * for the others, so no choice is ever taken back.
 */
export function matchesParts(parts: readonly string[], text: string): boolean {
  const [first = "", ...middle] = parts;
  const last = middle.pop();
  if (last === undefined) return text === first;
  if (!text.startsWith(first) || !text.endsWith(last)) return false;
  let end = first.length;
  for (const part of middle) {
    const at = text.indexOf(part, end);
    if (at < 0) return false;
    end = at + part.length;
  }
  return end <= text.length - last.length;
}

function coversHost(outer: string | undefined, inner: string | undefined): boolean {
  if (outer === undefined || inner === undefined) return outer === undefined;
  const [wide, narrow] = [splitHostPort(outer), splitHostPort(inner)];
  return wide.port === narrow.port && isOfDomain(narrow.host, wide.host);
}

/** Whether `outer` applies to every request that `inner` names. */
export const coversRule = (outer: HttpRule, inner: HttpRule): boolean =>
  (outer.scheme ?? inner.scheme) === inner.scheme &&
  coversHost(outer.host, inner.host) &&
  (outer.methods === undefined ||
    inner.methods?.every((method) => outer.methods?.includes(method)) === true) &&
  // Only a `*` of the outer path can match one of the inner path.
  matchesParts((outer.path ?? "/*").split("*"), inner.path ?? "/*");

/** Whether a rule applies to any HTTPS request to a secret's host. */
export function concernsHost({ scheme, host }: HttpRule, secretHost: string): boolean {
  if (scheme === "http") return false;
  if (host === undefined) return true;
  const [first, other] = [splitHostPort(host), splitHostPort(secretHost)];
  return (
    (first.port ?? HTTP_PORTS.https) === (other.port ?? HTTP_PORTS.https) &&
    (isOfDomain(first.host, other.host) || isOfDomain(other.host, first.host))
  );
}

/** Reports whether the path has a `*` before its end. */
export const hasInnerWildcard = ({ path = "" }: HttpRule): boolean => /\*./.test(path);
