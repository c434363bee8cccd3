/** `NAME=value NAME="other value"`, and the older form `NAME value of several words`. */
import { nextWord, splitWords, type Escape } from "./words.ts";

/**
 * Returns names and values as written, with quotes.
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
