/** Errors with the statuses and texts that docker's clients test for. */
import { InvalidArgumentError } from "commander";
import { z } from "zod";
import { type ErrorCode, errorText, isAppError } from "../../../domain/index.ts";
import { describeIssues, describeProblems, type NameSource } from "./field-problems.ts";

export class DockerError extends Error {
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

export function toDockerError(error: unknown, nameSource?: NameSource): DockerError {
  if (error instanceof DockerError) return error;
  if (error instanceof z.ZodError) return new DockerError(400, describeIssues(error));
  if (
    error instanceof InvalidArgumentError ||
    error instanceof SyntaxError ||
    error instanceof URIError
  )
    return new DockerError(400, error.message);
  if (!isAppError(error)) return new DockerError(500, errorText(error));
  return new DockerError(
    error.row.status === 422 ? 400 : error.row.status,
    describeProblems(errorText(error), error.meta.errors ?? [], nameSource),
  );
}

/** Makes a handler for `catch` that replaces the errors with that code. */
export const replaceError =
  (code: ErrorCode, status: number, message: string) =>
  (error: unknown): never => {
    throw isAppError(error, code) ? new DockerError(status, message) : error;
  };

/** Makes a handler for `catch` that ignores the errors with these codes. */
export const ignoreErrors =
  (...codes: ErrorCode[]) =>
  (error: unknown): undefined => {
    if (!isAppError(error) || !codes.includes(error.code)) throw error;
  };

/** Docker's command line derives its exit code from this text. */
export function describeStartError(code: string, detail: string, program = "") {
  const prefix = `unable to start container process: exec: ${JSON.stringify(program)}`;
  if (code === "command_not_found")
    return { exitCode: 127, text: `${prefix}: executable file not found in $PATH` };
  return code === "command_not_executable"
    ? { exitCode: 126, text: `${prefix}: permission denied: ${detail}` }
    : { exitCode: 128, text: detail };
}
