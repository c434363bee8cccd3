/** Reads sizes and durations of options. A bare number has the unit that the help names. */
import { InvalidArgumentError } from "commander";
import { QUANTITIES, type Quantity } from "../../domain/core.ts";

export const toParser =
  ({ read, expected }: Quantity) =>
  (text: string): number => {
    const value = read(text);
    if (value !== undefined) return value;
    throw new InvalidArgumentError(`${expected(text)}.`);
  };

/** Accepts `90`, `90s` or `1m30s`. */
export const seconds = toParser(QUANTITIES.exactSeconds);
export const wholeSeconds = toParser(QUANTITIES.seconds);
export const mebibytes = toParser(QUANTITIES.mebibytes);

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
