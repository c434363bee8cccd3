/** Reads a signal that a user has typed. */
import { InvalidArgumentError } from "commander";
import { MAX_SIGNAL, findSignalNumber } from "../../domain/core.ts";

export function signalNumber(text: string): number {
  const number = findSignalNumber(text);
  if (number !== undefined) return number;
  throw new InvalidArgumentError(
    `must be a name such as HUP, or a number from 1 to ${MAX_SIGNAL}.`,
  );
}
