/**
 * Runs users' regular expressions as docker does: with Go's syntax, and in linear time. With
 * `RegExp`, `^([a-z]+-?)+_default$` would not end for a long name.
 */
import { RE2JS, RE2JSException } from "re2js";
import { AppError, INPUT_LIMITS, assertPatternLength } from "../../domain/core.ts";

/** The expressions of one list's filter. Each is compiled once. */
export class NamePatterns {
  readonly #compiled = new Map<string, RE2JS>();
  #instructions = 0;

  /** @param patterns are checked now, even if the list is empty @throws AppError invalid_request */
  constructor(patterns: readonly string[] = []) {
    for (const pattern of patterns) this.#get(pattern);
  }

  /** Reports whether a part of the name matches. @throws AppError invalid_request */
  test(pattern: string, name: string): boolean {
    return this.#get(pattern).test(name);
  }

  /** In docker, a container's name also begins with a slash. */
  testContainer(pattern: string, name: string): boolean {
    return this.test(pattern, name) || this.test(pattern, `/${name}`);
  }

  #get(pattern: string): RE2JS {
    return this.#compiled.getOrInsertComputed(pattern, () => {
      const compiled = compile(pattern);
      this.#instructions += compiled.programSize();
      if (this.#instructions <= INPUT_LIMITS.patternInstructions) return compiled;
      throw new AppError(
        "invalid_request",
        `the name filters take more than the limit of ${INPUT_LIMITS.patternInstructions} instructions: use fewer filters or repetitions`,
      );
    });
  }
}

function compile(pattern: string): RE2JS {
  assertPatternLength("name", pattern);
  try {
    return RE2JS.compile(pattern);
  } catch (cause) {
    if (!(cause instanceof RE2JSException)) throw cause;
    const text = `the filter name=${pattern} is not a regular expression in Go's syntax`;
    throw new AppError("invalid_request", text, { cause });
  }
}
