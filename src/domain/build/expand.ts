/** Variables in texts of build steps, as in Dockerfiles: `$NAME`, `${NAME:-word}` and others. */
import { AppError } from "../base/errors.ts";
import { ANY_CHARACTER, matchEnds, type PatternPart } from "../base/wildcards.ts";
import { BUILD_LIMITS, tooLargeText } from "../base/input-limits.ts";
import { excerpt } from "../base/text.ts";
import { argumentSizeProblem } from "../base/request-rules.ts";
import { LIMITS } from "../base/limits.ts";

export type VariableLookup = (name: string) => string | undefined;

/** Variables that container engines give to an image that lacks them. */
export const DEFAULT_VARIABLES: ReadonlyMap<string, string> = new Map([
  ["PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"],
]);

const NAME = /^[A-Za-z_][A-Za-z0-9_]*/;
const OPERATOR = /^(:[-+?]|[-+?]|##?|%%?|\/\/?)/;
const { variableLevels: MAX_LEVELS, wordExpansion: MAX_STEPS } = BUILD_LIMITS;

interface Expansion {
  readonly lookup: VariableLookup;
  readonly level: number;
  /** @throws AppError invalid_request when the steps are used up */
  readonly spend: (steps: number) => void;
}

/** Returns the text that `expandVariables` turns into the given one. */
export const withoutVariables = (text: string): string =>
  text.replaceAll(/(?<!\\)\\*\$/g, (found) => `${found.slice(0, -1).repeat(2)}\\$`);

const refuse = (text: string, detail: string) =>
  new AppError("invalid_request", `${JSON.stringify(excerpt(text))} ${detail}`);

export const tooMuchToExpand = (limit: number): string =>
  `is too much to expand, with more than the limit of ${limit} characters: use shorter values or fewer patterns`;

/**
 * Returns why no command could get a stage's variables. This also ends a value that doubles.
 * @param added the part of `all` that a step has set
 */
export function variablesProblem(
  all: ReadonlyMap<string, string>,
  added: readonly (readonly [string, string])[],
): string | undefined {
  for (const [name, value] of added) {
    const problem = argumentSizeProblem(`${name}=${value}`);
    if (problem !== undefined) return `the variable ${excerpt(name)} ${problem}`;
  }
  if (all.size > BUILD_LIMITS.variables)
    return `the stage has more than the limit of ${BUILD_LIMITS.variables} variables`;
  let size = 0;
  for (const [name, value] of all) size += name.length + value.length;
  return size > LIMITS.commandBytes
    ? tooLargeText("the stage's environment", LIMITS.commandBytes)
    : undefined;
}

/**
 * Replaces variables by their values, and by nothing where they have none. A backslash keeps a
 * dollar sign. Two of them before a dollar sign are one; elsewhere backslashes mean nothing.
 * @param onSpend gets the characters that are copied and compared, for a limit of several texts
 * @throws AppError invalid_request for a brace that is not closed, an unknown operator, and the
 * message of `${NAME:?message}`
 */
export function expandVariables(
  text: string,
  lookup: VariableLookup,
  onSpend?: (steps: number) => void,
): string {
  let left = MAX_STEPS;
  const spend = (steps: number) => {
    left -= steps;
    if (left < 0) throw refuse(text, tooMuchToExpand(MAX_STEPS));
    onSpend?.(steps);
  };
  return expandUntil(text, 0, { lookup, spend, level: 0 }, "").value;
}

interface Expanded {
  readonly value: string;
  /** The offset of the character that ended the text. */
  readonly end: number;
}

function expandUntil(text: string, from: number, how: Expansion, ends: string): Expanded {
  let value = "";
  let at = from;
  while (at < text.length && !(ends !== "" && ends.includes(text.charAt(at)))) {
    const char = text.charAt(at);
    if (char === "\\") {
      const run = /^\\+/.exec(text.slice(at))?.[0] ?? char;
      const next = text.charAt(at + run.length);
      const isEscape = next !== "" && `$${ends}`.includes(next);
      value += isEscape ? run.slice(0, Math.floor(run.length / 2)) : run;
      at += run.length;
      if (!isEscape || run.length % 2 === 0) continue;
      value += next;
      at++;
    } else if (char === "$") {
      const found =
        text.charAt(at + 1) === "{"
          ? readBraces(text, at, { ...how, level: how.level + 1 })
          : readName(text, at, how.lookup);
      how.spend(found.value.length);
      value += found.value;
      at = found.end;
    } else {
      value += char;
      at++;
    }
  }
  if (ends !== "" && at >= text.length) throw refuse(text, "has a ${ without its }");
  return { value, end: at };
}

/** Reads `$NAME`. A dollar sign before anything else stands for itself. */
function readName(text: string, at: number, lookup: VariableLookup): Expanded {
  const rest = text.slice(at + 1);
  const name = NAME.exec(rest)?.[0];
  if (name === undefined) return { value: "$", end: at + 1 };
  return { value: lookup(name) ?? "", end: at + 1 + name.length };
}

function readBraces(text: string, at: number, how: Expansion): Expanded {
  if (how.level > MAX_LEVELS) throw refuse(text, `has more than ${MAX_LEVELS} levels of braces`);
  const name = NAME.exec(text.slice(at + 2))?.[0];
  if (name === undefined) throw refuse(text, "has a ${ without the name of a variable");
  const after = at + 2 + name.length;
  const value = how.lookup(name);
  if (text.charAt(after) === "}") return { value: value ?? "", end: after + 1 };
  const operator = OPERATOR.exec(text.slice(after))?.[0];
  if (operator === undefined) {
    const isOpen = !text.slice(after).includes("}");
    const detail = isOpen ? "has a ${ without its }" : `has an unknown operator after ${name}`;
    throw refuse(text, detail);
  }
  const from = after + operator.length;
  if (operator.startsWith("/")) {
    const pattern = expandUntil(text, from, how, "/}");
    const hasWord = text.charAt(pattern.end) === "/";
    const word = hasWord ? expandUntil(text, pattern.end + 1, how, "}") : pattern;
    const change = { pattern: pattern.value, by: hasWord ? word.value : "", operator };
    return { value: replaced(value ?? "", change, how), end: word.end + 1 };
  }
  const word = expandUntil(text, from, how, "}");
  return {
    value: applied(text, { name, value, operator, word: word.value }, how),
    end: word.end + 1,
  };
}

interface Application {
  readonly name: string;
  readonly value: string | undefined;
  readonly operator: string;
  readonly word: string;
}

function applied(
  text: string,
  { name, value, operator, word }: Application,
  how: Expansion,
): string {
  const isSet = operator.startsWith(":") ? (value ?? "") !== "" : value !== undefined;
  switch (operator.at(-1)) {
    case "-":
      return isSet ? (value ?? "") : word;
    case "+":
      return isSet ? word : "";
    case "?":
      if (isSet) return value ?? "";
      throw refuse(text, `needs a value for ${name}${word === "" ? "" : `: ${word}`}`);
    default:
      return shortened(value ?? "", parsePattern(word), operator, how);
  }
}

/** Removes the shortest start (`#`) or end (`%`) that matches, or the longest (`##`, `%%`). */
function shortened(
  value: string,
  parts: PatternPart[],
  operator: string,
  { spend }: Expansion,
): string {
  spend(value.length);
  const which = operator.length === 1 ? 0 : -1;
  if (operator.startsWith("#")) return value.slice(matchEnds(parts, value, 0, spend).at(which));
  const lengths = matchEnds(parts.toReversed(), value.split("").reverse().join(""), 0, spend);
  return value.slice(0, value.length - (lengths.at(which) ?? 0));
}

/** Replaces the longest match at the first offset that has one (`/`), or at each (`//`). */
function replaced(
  value: string,
  { pattern, by, operator }: Readonly<Record<"pattern" | "by" | "operator", string>>,
  { spend }: Expansion,
): string {
  if (pattern === "") return value;
  const parts = parsePattern(pattern);
  let result = "";
  let at = 0;
  do {
    const end = matchEnds(parts, value, at, spend).at(-1);
    if (end === undefined) {
      // A first `*` has tried all later offsets already.
      if (pattern.startsWith("*")) break;
      result += value.charAt(at++);
      continue;
    }
    spend(by.length);
    result += by;
    at = end;
    if (operator === "/") break;
  } while (at < value.length);
  return result + value.slice(at);
}

/** Reads a shell's pattern of `*` and `?`. */
const parsePattern = (pattern: string): PatternPart[] =>
  Array.from(pattern.matchAll(/\\?[^]/g), ([char]) =>
    char === "*" ? { many: ANY_CHARACTER } : char === "?" ? ANY_CHARACTER : char.slice(-1),
  );
