/**
 * Matches patterns with wildcards, in time proportional to the pattern's length times the text's.
 * A regular expression made of them backtracks: with `*a*a*a*a*a*a*a*a*b` it stops the daemon.
 */

/** A text that stands for itself, or an expression with the flag `y` that matches in one way. */
type Step = string | RegExp;
/** A step once, or any number of times. */
export type PatternPart = Step | { readonly many: Step };

export const ANY_CHARACTER = /[^]/y;

/** Returns the offset after the step, or -1 if it does not match there. */
function advance(step: Step, text: string, at: number): number {
  if (typeof step === "string") return text.startsWith(step, at) ? at + step.length : -1;
  step.lastIndex = at;
  return step.test(text) ? step.lastIndex : -1;
}

/**
 * Returns, in ascending order, each offset where a match that begins at `from` can end.
 * @param spend receives the cost of each part, and may throw to end the search
 */
export function matchEnds(
  parts: readonly PatternPart[],
  text: string,
  from = 0,
  spend?: (steps: number) => void,
): number[] {
  let offsets = [from];
  for (const part of parts) {
    if (typeof part === "string" || part instanceof RegExp) {
      spend?.(offsets.length);
      offsets = offsets.map((at) => advance(part, text, at)).filter((at) => at >= 0);
      if (offsets.length === 0) break;
      continue;
    }
    const reached = new Set(offsets);
    // The loop also visits the offsets that it adds.
    for (const at of reached) reached.add(Math.max(at, advance(part.many, text, at)));
    spend?.(reached.size);
    offsets = [...reached];
  }
  return offsets.sort((offset, other) => offset - other);
}

export interface Wildcards {
  /** Reports whether the whole text matches. */
  test(text: string): boolean;
}

export function wildcards(parts: readonly PatternPart[]): Wildcards {
  // Most texts fail at a fixed end, such as that of `*.md`, which is much cheaper to compare.
  const fixedFrom = parts.findLastIndex((part) => typeof part !== "string") + 1;
  const end = (parts.slice(fixedFrom) as string[]).join("");
  return { test: (text) => text.endsWith(end) && matchEnds(parts, text).at(-1) === text.length };
}

/** Reads a pattern in which `*` stands for any characters, and nothing else has a meaning. */
export const starPattern = (pattern: string): Wildcards =>
  wildcards(pattern.split(/(\*)+/).map((part) => (part === "*" ? { many: ANY_CHARACTER } : part)));
