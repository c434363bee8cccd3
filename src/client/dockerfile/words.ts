/** Words of Dockerfiles: where they end, and what their quotes and escapes mean. */

export type Escape = "\\" | "`";

export interface Word {
  /** As written, with quotes. */
  readonly text: string;
  readonly end: number;
}

/** Reads the next word, which blanks end outside of quotes; undefined at the end of the text. */
export function nextWord(text: string, from: number, escape: Escape): Word | undefined {
  let at = from;
  while (/\s/.test(text.charAt(at))) at++;
  if (at >= text.length) return undefined;
  const start = at;
  let quote = "";
  for (; at < text.length; at++) {
    const char = text.charAt(at);
    if (char === escape && quote !== "'") at++;
    else if (quote !== "") quote = char === quote ? "" : quote;
    else if (char === '"' || char === "'") quote = char;
    else if (/\s/.test(char)) break;
  }
  return { text: text.slice(start, at), end: at };
}

export function splitWords(text: string, escape: Escape): string[] {
  const words: string[] = [];
  for (let at = 0; ;) {
    const word = nextWord(text, at, escape);
    if (word === undefined) return words;
    words.push(word.text);
    at = word.end;
  }
}

/**
 * Removes quotes and escapes, and keeps variables in the form of `expandVariables`.
 * @throws Error for a quote that is not closed
 */
export function withoutQuotes(word: string, escape: Escape): string {
  let result = "";
  /** Backslashes that stand for themselves; they are doubled before what they would escape. */
  let backslashes = "";
  let quote = "";
  let depth = 0;
  const add = (text: string, isSpecial: boolean) => {
    result += (isSpecial ? backslashes.repeat(2) : backslashes) + text;
    backslashes = "";
  };
  const keep = (char: string) => {
    if (char === "\\") backslashes += char;
    else if (char === "$" || (depth > 0 && char === "}")) add(`\\${char}`, true);
    else add(char, false);
  };
  for (let at = 0; at < word.length; at++) {
    const char = word.charAt(at);
    const next = word.charAt(at + 1);
    if (quote === "'") {
      if (char === "'") quote = "";
      else keep(char);
    } else if (char === escape && next !== "") {
      at++;
      if (quote === '"' && !['"', "$", escape].includes(next)) keep(char);
      keep(next);
    } else if (quote === '"' && char === '"') quote = "";
    else if (quote === "" && (char === '"' || char === "'")) quote = char;
    else if (char === "\\") keep(char);
    else {
      const isEnd = char === "}" && depth > 0;
      add(char, char === "$" || isEnd);
      if (char === "$" && next === "{") depth++;
      else if (isEnd) depth--;
    }
  }
  if (quote !== "") throw new Error(`${word} has a ${quote} that is not closed`);
  return result + backslashes;
}

/** Reads a list such as `["npm", "start"]`; undefined for anything else. */
export function parseExecForm(text: string): string[] | undefined {
  if (!text.startsWith("[")) return undefined;
  try {
    const value = JSON.parse(text) as unknown;
    const isList = Array.isArray(value) && value.every((word) => typeof word === "string");
    return isList ? value : undefined;
  } catch {
    return undefined;
  }
}

/**
 * `NAME=value NAME="other value"`, and the older form `NAME value of several words`. Returns names
 * and values as written, with quotes.
 * @throws Error for a name without a value
 */
export function readPairs(rest: string, escape: Escape): [string, string][] {
  const first = nextWord(rest, 0, escape);
  if (first === undefined) throw new Error("needs NAME=VALUE");
  if (!first.text.includes("=")) {
    const value = rest.slice(first.end).trim();
    if (value === "") throw new Error(`needs a value: ${first.text}=VALUE`);
    return [[first.text, value]];
  }
  return splitWords(rest, escape).map((word) => {
    const at = word.indexOf("=");
    if (at < 1)
      throw new Error(`has "${word}" where NAME=VALUE is needed; quote values with blanks`);
    return [word.slice(0, at), word.slice(at + 1)];
  });
}
