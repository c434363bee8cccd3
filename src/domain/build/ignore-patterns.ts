/** The rules of .dockerignore files: which paths a build leaves out. Pure. */
import { splitPath } from "../base/paths.ts";
import { ANY_CHARACTER, wildcards, type PatternPart, type Wildcards } from "../base/wildcards.ts";
import { BUILD_LIMITS } from "../base/input-limits.ts";

interface Rule {
  readonly matches: Wildcards;
  /** Written with `!`: includes again what an earlier line excluded. */
  readonly isException: boolean;
  /** Patterns for the names of an exception's path, in order. Undefined may match any path. */
  readonly names: readonly (Wildcards | undefined)[];
}

/** For each rule, whether it matches a folder or one above it. */
type Matches = readonly boolean[];

export interface IgnoreResult {
  readonly isIgnored: boolean;
  /** Pass it on for what is in this folder. */
  readonly matches: Matches;
}

/** The limit of a set keeps brackets that are never closed from taking quadratic time. */
const TOKEN = /\*\*\/?|\\([^])|\[(\^?)((?:\\[^]|[^\\\]]){1,256})\]|[^]/gu;

/** `**` matches any number of folders; `*`, `?` and `[…]` match within one name. */
const WILDCARDS: Readonly<Record<string, PatternPart>> = {
  "**/": { many: /[^/]*\//y },
  "**": { many: ANY_CHARACTER },
  "*": { many: /[^/]/uy },
  "?": /[^/]/uy,
};

const parseRule = (pattern: string): Wildcards =>
  wildcards(
    Array.from(pattern.matchAll(TOKEN), ([token, kept, not = "", set]) =>
      set === undefined
        ? (kept ?? WILDCARDS[token] ?? token)
        : new RegExp(`[${not}${set.replaceAll("[", String.raw`\[`)}]`, "uy"),
    ),
  );

export class IgnorePatterns {
  readonly #rules: readonly Rule[];

  /**
   * @param lines as in the file: blank lines and comments mean nothing
   * @throws Error for a pattern that has no meaning, and beyond the limits
   */
  constructor(lines: readonly string[]) {
    const { ignorePatterns: maxCount, ignorePatternCharacters: maxLength } = BUILD_LIMITS;
    let count = 0;
    this.#rules = lines.flatMap((line, index) => {
      const written = line.startsWith("#") ? "" : line.trim();
      if (written.length > maxLength)
        throw new Error(
          `the pattern in line ${index + 1} has more than the limit of ${maxLength} characters`,
        );
      if (written !== "" && ++count > maxCount)
        throw new Error(`line ${index + 1} is beyond the limit of ${maxCount} patterns`);
      const isException = written.startsWith("!");
      const path = splitPath(isException ? written.slice(1).trim() : written).join("/");
      if (path === "") return [];
      try {
        const names = (isException ? path.split("/") : []).map((name) =>
          /\*\*|[[\\]/.test(name) ? undefined : parseRule(name),
        );
        return [{ matches: parseRule(path), isException, names }];
      } catch (cause) {
        throw new Error(`the pattern ${written} has no meaning`, { cause });
      }
    });
  }

  /** Reports whether something in an ignored folder may be included again. */
  mayIncludeBelow(folder: string): boolean {
    const parts = folder.split("/");
    return this.#rules.some(({ names }) => {
      for (const [at, name] of names.entries()) {
        const part = parts[at];
        if (name === undefined || part === undefined) return true;
        if (!name.test(part)) return false;
      }
      return false;
    });
  }

  /** @param above the result for its folder; undefined at the top */
  check(path: string, above: Matches | undefined): IgnoreResult {
    const matches = this.#rules.map((rule, at) => above?.[at] === true || rule.matches.test(path));
    const last = matches.lastIndexOf(true);
    return { isIgnored: last >= 0 && this.#rules[last]?.isException === false, matches };
  }

  /** Checks a path after all folders above it. Undefined for the top itself. */
  checkWhole(path: string): IgnoreResult | undefined {
    if (path === "") return undefined;
    const parts = path.split("/");
    let result: IgnoreResult | undefined;
    for (const at of parts.keys()) {
      result = this.check(parts.slice(0, at + 1).join("/"), result?.matches);
    }
    return result;
  }

  /** Reports whether a path is left out, by itself or with a folder above it. */
  ignores(path: string): boolean {
    return this.#rules.length > 0 && this.checkWhole(path)?.isIgnored === true;
  }
}
