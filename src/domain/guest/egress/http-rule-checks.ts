/**
 * Refuses new HTTP rules that would not do what they appear to say. Stored rules are not checked,
 * so that a stricter check stops no sandbox. Each problem continues a sentence that begins with the rule.
 */
import { AppError, type FieldProblem } from "../../base/errors.ts";
import { nearest } from "../../base/nearest.ts";
import { isHostPattern } from "../network/host-pattern.ts";
import { HEADER_NAME, HEADER_VALUE, SECRET_REFERENCE, isFixedHeader } from "./http-headers.ts";
import { concernsHost, coversRule } from "./http-rule-scope.ts";
import { formatHttpRule, splitHttpRule } from "./http-rule-text.ts";
import type { HttpRule } from "./http-rule.ts";

const COMMON_METHODS = "GET HEAD POST PUT PATCH DELETE OPTIONS CONNECT TRACE".split(" ");
/** With those of WebDAV, its extensions, and caches. */
const METHODS = [
  ...COMMON_METHODS,
  ...`ACL BAN BASELINE-CONTROL BIND CHECKIN CHECKOUT COPY LABEL LINK LIST LOCK M-SEARCH MERGE
    MKACTIVITY MKCALENDAR MKCOL MKREDIRECTREF MKWORKSPACE MOVE NOTIFY ORDERPATCH PROPFIND PROPPATCH
    PURGE QUERY REBIND REPORT SEARCH SOURCE SUBSCRIBE UNBIND UNCHECKOUT UNLINK UNLOCK UNSUBSCRIBE
    UPDATE UPDATEREDIRECTREF VERSION-CONTROL`.split(/\s+/),
];
const MEANS_ALL =
  /^(all|any|anything|anywhere|everything|everywhere|else|others?|rest|default|internet)$/i;
/** What is left of a mistyped reference, or of a variable that no shell has replaced. */
const REFERENCE_LIKE = /\$\{[^}]*\}|[${]\s*secrets?[.:]/i;

const quote = (rule: HttpRule): string => `'${formatHttpRule(rule)}'`;

const isDenial = ({ action }: HttpRule): boolean => action === "deny";

function findMethodProblem(rule: HttpRule): string | undefined {
  const unknown = rule.methods?.find((method) => !METHODS.includes(method));
  if (unknown === undefined) return undefined;
  if (unknown === "") return "must have its methods like GET,HEAD, without spaces";
  if (MEANS_ALL.test(unknown))
    return `names a method ${unknown}: for all methods, write ${quote({ ...rule, methods: undefined })}`;
  const near = nearest(unknown, COMMON_METHODS, 2);
  return `names the unknown method ${unknown}: ${near === undefined ? "write methods such as GET,HEAD" : `did you mean ${near}?`}`;
}

function findHostProblem(rule: HttpRule): string | undefined {
  const { host, methods } = rule;
  if (host === undefined) return undefined;
  const everywhere = { ...rule, host: undefined };
  if (host === "") return `has no host: for all hosts, write ${quote(everywhere)}`;
  if (MEANS_ALL.test(host))
    return `names a host called ${host}: for all hosts, write ${quote(everywhere)}`;
  const words = host.toUpperCase().split(",");
  // A host may well be called search or report.
  const known = host === host.toUpperCase() ? METHODS : COMMON_METHODS;
  if (words.every((word) => known.includes(word))) {
    const meant = { ...everywhere, methods: [...(methods ?? []), ...words] };
    return `names a host called ${host}: for that method on all hosts, write ${quote(meant)}`;
  }
  if (/^https?$/i.test(host)) {
    const scheme = host.length === 4 ? "http" : "https";
    return `names a host called ${host}: for that scheme, write ${quote({ ...everywhere, scheme })}`;
  }
  if (isHostPattern(host)) return undefined;
  return /^[\d.:]+$|^\[/.test(host)
    ? "names an address: HTTP rules take names, and network rules take addresses"
    : "must name one host, such as api.example.com, *.example.com, example.com:8443 or *";
}

function findPathProblem({ path = "" }: HttpRule): string | undefined {
  if (path.length > 1_024 || path.split("*").length > 17)
    return "must have a path of at most 1,024 characters, with * at most 16 times";
  if (/[?#]/.test(path)) return "has ? or # in its path, but rules do not see the query";
  if (/\/(:[a-z]\w*|\{\w+\}|<\w+>)(\/|$)/i.test(path))
    return "has a parameter in its path: write * for any characters, or percent-encode the sign";
  return undefined;
}

function findHeaderProblem(rule: HttpRule): string | undefined {
  const { action, host, scheme, headers = {}, hidden_values = [] } = rule;
  for (const [name, value] of Object.entries(headers)) {
    if (action === "deny")
      return "has a header, but rules do not match by headers, and only 'allow' sets one";
    if (host === undefined || scheme === "http")
      return "sets a header, which needs a host, and HTTPS";
    if (!HEADER_NAME.test(name) || isFixedHeader(name)) return `cannot set the header ${name}`;
    if (!HEADER_VALUE.test(value))
      return `must give ${name} one line of at most 8,192 ASCII characters`;
    // A key may have any characters.
    const isKey = hidden_values.some((hidden) => value.includes(hidden));
    if (!isKey && REFERENCE_LIKE.test(value.replaceAll(SECRET_REFERENCE, "")))
      return `would send ${name} as it is written: a secret is written \${secrets.NAME}`;
  }
  return undefined;
}

const findRuleProblem = (rule: HttpRule): string | undefined =>
  findMethodProblem(rule) ??
  findHostProblem(rule) ??
  findPathProblem(rule) ??
  findHeaderProblem(rule);

/** A denial with the same scope as an allowance is left alone: programs add one as their default. */
function findOrderProblem(rule: HttpRule, earlier: readonly HttpRule[]): string | undefined {
  const first = isDenial(rule) ? earlier.find((other) => coversRule(other, rule)) : undefined;
  return first?.action === "allow" && !coversRule(rule, first)
    ? `would deny nothing after ${quote(first)}: the first match decides, so it must come first`
    : undefined;
}

/**
 * Reads a new rule.
 * @param earlier the rules before it
 * @throws AppError invalid_request, whose message continues a sentence that begins with the rule
 */
export function parseHttpRule(text: string, earlier: readonly HttpRule[] = []): HttpRule {
  const rule = splitHttpRule(text);
  const problem = findRuleProblem(rule) ?? findOrderProblem(rule, earlier);
  if (problem === undefined) return rule;
  throw new AppError("invalid_request", problem);
}

/** Like `parseHttpRule`, for a rule of a secret. */
export function parseSecretRule(text: string, earlier: readonly HttpRule[] = []): HttpRule {
  if (splitHttpRule(text).headers === undefined) return parseHttpRule(text, earlier);
  throw new AppError("invalid_request", "has a header, which only a sandbox's rule can set");
}

const listProblems = (
  rules: readonly HttpRule[],
  pointer: string,
  find: (rule: HttpRule, index: number) => string | undefined,
): FieldProblem[] =>
  rules.flatMap((rule, index) => {
    const problem = find(rule, index);
    return problem ? { pointer: `${pointer}/${index}`, detail: `${quote(rule)} ${problem}` } : [];
  });

/** Checks each rule by itself. */
export const singleRuleProblems = (rules: readonly HttpRule[], pointer: string): FieldProblem[] =>
  listProblems(rules, pointer, findRuleProblem);

/** Checks a sandbox's whole list. */
export const httpRuleProblems = (
  rules: readonly HttpRule[] = [],
  pointer: string,
): FieldProblem[] =>
  listProblems(
    rules,
    pointer,
    (rule, index) => findRuleProblem(rule) ?? findOrderProblem(rule, rules.slice(0, index)),
  );

/** @param hosts of the secret */
export function secretRuleProblems(
  rules: readonly HttpRule[],
  hosts: readonly string[],
): FieldProblem[] {
  return listProblems(rules, "/rules", (rule, index) => {
    const problem = findRuleProblem(rule) ?? findOrderProblem(rule, rules.slice(0, index));
    if (problem !== undefined) return problem;
    if (rule.scheme === "http") return "never applies, because only HTTPS requests get a secret";
    if (hosts.length > 0 && !hosts.some((host) => concernsHost(rule, host)))
      return `never applies, because the secret's hosts are ${hosts.join(", ")}`;
    const isDefault = (rule.methods ?? rule.path) === undefined && rules.some(isDenial);
    return index === rules.length - 1 && !isDenial(rule) && !isDefault
      ? "limits nothing, because a request without a match is allowed: end the rules with 'deny *'"
      : undefined;
  });
}
