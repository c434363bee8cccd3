/** Parses the JSON of docker's clients, in bodies, parameters, headers and archives. */
import {
  INPUT_LIMITS,
  TOO_DEEP_DETAIL,
  countJsonValues,
  isTooDeep,
} from "../../../domain/index.ts";
import { DockerError } from "./errors.ts";

/** A reviver of `JSON.parse` would take several times as long as the parsing. */
function removeNulls(value: object): void {
  for (const key in value) {
    const item = (value as Record<string, unknown>)[key];
    if (item === null) Reflect.deleteProperty(value, key);
    else if (typeof item === "object") removeNulls(item);
  }
}

/**
 * Leaves out what is null, which Go's clients send for every field that is not set.
 * @param subject names the text in errors
 * @throws DockerError beyond the limits; SyntaxError
 */
export function parseJson(json: string, subject: string): unknown {
  if (isTooDeep(json)) throw new DockerError(400, `${subject} ${TOO_DEEP_DETAIL}`);
  const max = INPUT_LIMITS.dockerJsonValues;
  // Each value takes two characters, with its comma.
  if (json.length > 2 * max && countJsonValues(json) > max)
    throw new DockerError(400, `${subject} has more than the limit of ${max} values`);
  const value: unknown = JSON.parse(json || "{}") ?? {};
  if (typeof value === "object" && value !== null) removeNulls(value);
  return value;
}
