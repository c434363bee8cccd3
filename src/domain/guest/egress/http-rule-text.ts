/** HTTP rules as people write them: `allow|deny [METHODS] [SCHEME://]HOST[/PATH] [HEADER: VALUE]`. */
import { AppError } from "../../base/errors.ts";
import { withoutUndefined } from "../../base/fields.ts";
import type { HttpRule } from "./http-rule.ts";

/** Names the headers without their values, which may be keys. */
export function formatHttpRule(rule: HttpRule): string {
  const { action, methods, scheme, host = "*", path = "", headers = {} } = rule;
  const names = Object.keys(headers).join(", ");
  const target = `${scheme === undefined ? "" : `${scheme}://`}${host}${path}`;
  return [action, methods?.join(), target, names && `with ${names}`].filter(Boolean).join(" ");
}

/** A word without the signs of a host or a path. */
const METHODS = /^[a-z,-]+$/i;
const TARGET = /^(?:([a-z]+):\/\/)?([^/]*)(\/.*)?$/i;
/** Neither a URL, nor a domain with a port. */
const HEADER = /^(?![^\s:.]*\.[^\s:]*:\d)([^\s:]+):(?!\/\/) *(.*)$/s;
const HOST_WITH_PORT = /^[^\s:]+:\d{1,5}([/\s]|$)/;

const refuse = (detail: string) => new AppError("invalid_request", detail);

function splitWord(text: string): [word: string, rest: string] {
  const at = text.search(/\s/);
  return at < 0 ? [text, ""] : [text.slice(0, at), text.slice(at).trimStart()];
}

/** Explains words after the host that are no header. */
function describeRest(before: readonly string[], target: string, rest: string): string {
  const [action = ""] = before;
  const [word] = splitWord(rest);
  if (word.startsWith("/"))
    return `has a space before its path: write '${[...before, target + rest].join(" ")}'`;
  if (before.length === 1 && METHODS.test(rest))
    return `has its methods after the host: write '${action} ${rest.toUpperCase()} ${target}'`;
  if (before.length === 1 && target === "*")
    return `has * before its host: for all methods, write '${action} ${word}'`;
  if (before.length > 1 && METHODS.test(target))
    return `has a space between its methods: write '${before.join(" ").replace(/,$/, "")},${target} ${rest}'`;
  return "must have one host, and after it at most a header such as 'X-Key: VALUE'";
}

/**
 * Reads only the form. `parseHttpRule` also checks what the rule says.
 * @throws AppError invalid_request, whose message continues a sentence that begins with the rule
 */
export function splitHttpRule(text: string): HttpRule {
  const [verb, afterVerb] = splitWord(text.trim());
  const action = verb.toLowerCase();
  if ((action !== "allow" && action !== "deny") || afterVerb === "")
    throw refuse("must be like 'allow GET,HEAD api.example.com/v1/*' or 'deny *'");
  const [first, afterFirst] = splitWord(afterVerb);
  const isHostNext = HOST_WITH_PORT.test(afterFirst) || !HEADER.test(afterFirst);
  const hasMethods = METHODS.test(first) && afterFirst !== "" && isHostNext;
  const methods = hasMethods ? first.toUpperCase() : undefined;
  const [target, rest] = methods === undefined ? [first, afterFirst] : splitWord(afterFirst);
  const [, header, value = ""] = HEADER.exec(rest) ?? [];
  if (rest !== "" && header === undefined)
    throw refuse(describeRest(methods === undefined ? [action] : [action, methods], target, rest));
  const [, written, host = "", path] = TARGET.exec(target) ?? [];
  const scheme = written?.toLowerCase();
  if (scheme !== undefined && scheme !== "http" && scheme !== "https")
    throw refuse("must have the scheme http or https, or none; these also cover WebSockets");
  return withoutUndefined({
    action,
    methods: methods?.split(","),
    scheme,
    host: host === "*" ? undefined : host,
    path,
    headers: header === undefined ? undefined : { [header]: value },
  });
}
