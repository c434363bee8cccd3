/** Finds the HTTP rules that decide about a request: the sandbox's, and those of its secrets. */
import {
  AppError,
  type HttpOrigin,
  type HttpRule,
  type LoggedRequest,
  type OpenedSecret,
  type ProxyPolicy,
  formatHttpRule,
  listHttpPorts,
  matchesOrigin,
} from "../../domain/index.ts";
import { RequestPath } from "./path-matching.ts";

/** Lists the rules for that server, each with its name. */
export const selectRules = (
  { rules = [] }: Pick<OpenedSecret, "rules">,
  origin: HttpOrigin,
): HttpRule[] =>
  rules.flatMap((rule, index) =>
    (rule.scheme ?? origin.scheme) === origin.scheme &&
    (rule.host === undefined || matchesOrigin(rule.host, origin))
      ? { ...rule, name: rule.name ?? `#${index + 1}` }
      : [],
  );

export const isIntercepted = (policy: ProxyPolicy, origin: HttpOrigin): boolean =>
  selectRules(policy, origin).length > 0 ||
  policy.secrets.some((secret) => isBoundTo(secret, origin));

export const isBoundTo = ({ hosts }: OpenedSecret, origin: HttpOrigin): boolean =>
  origin.scheme === "https" && hosts.some((host) => matchesOrigin(host, origin));

export const hasDenials = ({ rules = [] }: ProxyPolicy): boolean =>
  rules.some(({ action }) => action === "deny");

export const isHttpPort = ({ rules = [], secrets }: ProxyPolicy, port: number): boolean =>
  listHttpPorts(
    rules,
    secrets.flatMap(({ hosts }) => hosts),
  ).includes(port);

/** @param path a string of bytes, without the query */
export function findRule(
  rules: readonly HttpRule[],
  method: string,
  path: string,
): HttpRule | undefined {
  let read: RequestPath | undefined;
  return rules.find(({ action, methods, path: pattern }) => {
    if (methods?.includes(method.toUpperCase()) === false) return false;
    if (pattern === undefined) return true;
    read ??= new RequestPath(path);
    return action === "deny" ? read.mayMatch(pattern) : read.mustMatch(pattern);
  });
}

/** A position means another rule after a change, so the log also gets the rule's text. */
function noteRule(entry: LoggedRequest, rule: HttpRule, secretName = ""): void {
  entry.rule = `${secretName}${rule.name}`;
  entry.rule_text = formatHttpRule(rule);
}

/**
 * Applies the sandbox's rules to the entry's request, and notes the deciding rule there.
 * @throws AppError forbidden
 */
export function applyRules(entry: LoggedRequest, rules: readonly HttpRule[]): HttpRule | undefined {
  const rule = findRule(rules, entry.method, entry.path);
  if (rule !== undefined) noteRule(entry, rule);
  if (rule?.action !== "deny") return rule;
  throw new AppError("forbidden", `the rule ${rule.name} denies this request`);
}

/**
 * Like `applyRules`, with the rules of each secret that the request is about to get.
 * @throws AppError forbidden
 */
export function applySecretRules(
  entry: LoggedRequest,
  secrets: readonly OpenedSecret[],
  origin: HttpOrigin,
): void {
  for (const secret of secrets.filter(({ name }) => entry.secrets.includes(name))) {
    const rule = findRule(selectRules(secret, origin), entry.method, entry.path);
    if (rule === undefined) continue;
    if (rule.action === "deny" || entry.rule === undefined) noteRule(entry, rule, secret.name);
    if (rule.action === "allow") continue;
    entry.secrets = [];
    const text = `the rule ${rule.name} of the secret ${secret.name} denies this request`;
    throw new AppError("forbidden", text);
  }
}
