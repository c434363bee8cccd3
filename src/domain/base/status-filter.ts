/** Reads the status that a list is filtered by. */
import { invalidField } from "./field-problems.ts";

/**
 * Returns the status in its own spelling; undefined for a blank status, which filters nothing.
 * @throws AppError invalid_request that lists the known statuses
 */
export function knownStatus<S extends string>(
  text: string | undefined,
  known: readonly S[],
): S | undefined {
  const wanted = text?.trim().toUpperCase() ?? "";
  if (wanted === "") return undefined;
  const found = known.find((status) => status === wanted);
  if (found !== undefined) return found;
  const detail = `${JSON.stringify(text)} is unknown: give one of ${known.join(", ")}`;
  throw invalidField("/status", detail);
}
