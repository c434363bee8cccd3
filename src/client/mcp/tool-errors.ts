/** Words an error for an agent, which knows the tools, and neither the API nor the commands. */
import { errorText, isAppError } from "../../domain/index.ts";

function findAdvice(error: unknown): string | undefined {
  if (isAppError(error, "sandbox_not_found")) return "list_sandboxes shows those that exist";
  // Other hints name options of commands, which the tools lack.
  if (isAppError(error, "daemon_unreachable") && typeof error.meta.hint === "string")
    return `for the user: ${error.meta.hint}`;
  return undefined;
}

/** The fields of a start have the names of the tool's arguments. */
const INVALID_FIELD = /^the request body is not valid: \/(egress\/)?/;

export const toToolError = (error: unknown): string =>
  [errorText(error).replace(INVALID_FIELD, ""), findAdvice(error) ?? []].flat().join("; ");
