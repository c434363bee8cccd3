/** Finds what a mistyped name was meant to be. */
import { distance } from "fastest-levenshtein";

/**
 * Returns the name that is nearest to the mistyped name, if their edit distance is within the
 * limit.
 */
export function nearest(mistyped: string, names: readonly string[], max = 3): string | undefined {
  // The comparison takes quadratic time, and nobody types such a name.
  if (mistyped.length > 256) return undefined;
  const [near] = names
    .map((name) => ({ name, distance: distance(mistyped, name) }))
    .sort((a, b) => a.distance - b.distance);
  const isNear = near !== undefined && near.distance <= Math.min(max, mistyped.length / 2);
  return isNear ? near.name : undefined;
}
