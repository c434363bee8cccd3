/** The patterns of docker's filter `reference`, such as `web`, `we*` and `team/*:1.?`. */
import { AppError, parseCopyPattern, assertPatternLength } from "../../domain/core.ts";

/** Takes a reference with or without the default registry. */
export type ReferencePattern = (reference: string) => boolean;

const shorten = (reference: string): string => reference.replace(/^docker\.io\/(library\/)?/, "");

/** Removes the tag and the digest from a text that may be no valid reference. */
export const toRepository = (text: string): string => text.replace(/(:[^/:@]+)?(@.*)?$/s, "");

/**
 * A pattern matches the whole reference, or its repository. No wildcard matches a slash.
 * @throws AppError invalid_request
 */
export function parseReferencePattern(text: string): ReferencePattern {
  assertPatternLength("reference", text);
  if (/[[\\]/.test(text.replaceAll(/\\.|\[[^\]]+\]/g, ""))) {
    const why = "has an unfinished [ or \\: write \\[ for the character itself";
    throw new AppError("invalid_request", `the pattern ${text} ${why}`);
  }
  const pattern = parseCopyPattern(shorten(text));
  return (reference) => {
    const name = shorten(reference);
    const repository = toRepository(name);
    return name !== "" && (pattern.test(name) || pattern.test(repository));
  };
}
