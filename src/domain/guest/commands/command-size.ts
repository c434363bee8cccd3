/** Checks a command against the limits of Linux, whose own error does not say what is too long. */
import { AppError } from "../../base/errors.ts";
import { LIMITS } from "../../base/limits.ts";
import { argumentSizeProblem, countBytes, variableName } from "../../base/request-rules.ts";

/** Linux counts the zero byte behind each argument and variable, and the pointer to it. */
const OVERHEAD_BYTES = 9;

/**
 * @param env each is `NAME=VALUE`
 * @throws AppError invalid_request
 */
export function assertCommandSize(argv: readonly string[], env: readonly string[]): void {
  const texts = [...argv, ...env];
  const advice = "send large content as a file or as input";
  for (const [index, text] of texts.entries()) {
    const problem = argumentSizeProblem(text);
    if (problem === undefined) continue;
    const subject = index < argv.length ? `argument ${index}` : `variable ${variableName(text)}`;
    throw new AppError("invalid_request", `${subject} of the command ${problem}: ${advice}`);
  }
  const bytes = countBytes(texts) + texts.length * OVERHEAD_BYTES;
  if (bytes <= LIMITS.commandBytes) return;
  const problem = `take ${bytes} bytes, and Linux allows ${LIMITS.commandBytes}`;
  throw new AppError(
    "invalid_request",
    `the command's arguments and variables ${problem}: ${advice}`,
  );
}
