/** Reads sizes and durations of options. A bare number has the unit that the help names. */
import { InvalidArgumentError } from "commander";
import { durationProblem, parseDurationMs, parseSizeBytes } from "../../domain/core.ts";

const MIB = 1024 ** 2;

/** Accepts `90`, `90s` or `1m30s`. */
export const seconds = (text: string): number => {
  const ms = parseDurationMs(text, 1_000);
  if (ms !== undefined) return ms / 1_000;
  const expected = "must be seconds, or a duration such as 90s, 5m or 1h30m";
  throw new InvalidArgumentError(`${durationProblem(text, expected, 1_000)}.`);
};

/** Accepts what `seconds` accepts, and rounds up: a short time must not become 0. */
export const wholeSeconds = (text: string): number => Math.ceil(seconds(text));

/** Accepts whole MiB as a number, or a size such as 2g. */
export const mebibytes = (text: string): number => {
  const mib = Math.floor((parseSizeBytes(text, MIB) ?? 0) / MIB);
  if (mib >= 1) return mib;
  throw new InvalidArgumentError("must be MiB, or a size of at least 1 MiB such as 512m or 2g.");
};

/** Lets a parser also accept a word such as `never`, and names that word in the parser's errors. */
export const orWord =
  <T, const V>(parse: (text: string) => T, word: string, value: V) =>
  (text: string): T | V => {
    if (text === word) return value;
    try {
      return parse(text);
    } catch (error) {
      if (!(error instanceof InvalidArgumentError)) throw error;
      throw new InvalidArgumentError(error.message.replace(/\.?$/, `, or ${word}.`));
    }
  };
