/** Finds the HTTP rule of a request. */
import { posix } from "node:path";
import { unescape } from "node:querystring";
import {
  AppError,
  type EgressRules,
  type HttpOrigin,
  type HttpRule,
  type OpenedSecret,
  type ProxyPolicy,
  matchesOrigin,
} from "../../domain/index.ts";

/** Lists the rules for that server, each with its name. */
export const selectRules = ({ rules = [] }: EgressRules, origin: HttpOrigin): HttpRule[] =>
  rules.flatMap((rule, index) =>
    (rule.scheme ?? origin.scheme) === origin.scheme &&
    (rule.host === undefined || matchesOrigin(rule.host, origin))
      ? { name: `#${index + 1}`, ...rule }
      : [],
  );

export const isIntercepted = (policy: ProxyPolicy, origin: HttpOrigin): boolean =>
  selectRules(policy, origin).length > 0 ||
  policy.secrets.some((secret) => isBoundTo(secret, origin));

export const isBoundTo = ({ hosts }: OpenedSecret, origin: HttpOrigin): boolean =>
  origin.scheme === "https" && hosts.some((host) => matchesOrigin(host, origin));

/** Servers differ in what they take a path for. */
const READINGS: readonly ((path: string) => string)[] = [
  (path) => path,
  (path) => posix.normalize(path),
  (path) => posix.normalize(unescape(path)),
  (path) =>
    posix.normalize(
      unescape(path)
        .replaceAll("\\", "/")
        .replaceAll(/;[^/]*/g, ""),
    ),
];

/**
 * @throws AppError forbidden for a path such as /open/../closed, whose readings have different
 * rules
 */
export function findRule(
  rules: readonly HttpRule[],
  method: string,
  path: string,
): HttpRule | undefined {
  const candidates = rules.filter(({ methods }) => methods?.includes(method.toUpperCase()) ?? true);
  const [first, ...others] = READINGS.map((read) => {
    const wanted = read(path);
    return candidates.find(
      ({ path: pattern }) =>
        pattern === undefined ||
        (pattern.endsWith("*")
          ? wanted.startsWith(read(pattern.slice(0, -1)))
          : wanted === read(pattern)),
    );
  });
  if (others.every((rule) => rule === first)) return first;
  throw new AppError("forbidden", "the path has another rule when it is decoded and normalized");
}
