/** A sandbox's main command, as it is stored for later starts. */
import { z } from "zod";
import { AppError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import { countBytes } from "../base/request-rules.ts";
import { startProcessSchema, type StartProcessRequest } from "./process-requests.ts";

/** What release 0.2.0 can read. */
const shortCommandSchema = z.array(z.string().max(65_536)).min(1).max(10_000);
/** That release reports this text as a program that was not found. */
const PLACEHOLDER = ["/the main command is too long for release 0.2.0"];

export const mainCommandSchema = startProcessSchema
  .omit({ env: true, main: true })
  .extend({
    command: shortCommandSchema.describe("the program and its arguments"),
    long: z
      .looseObject({ command: z.array(z.string()).min(1) })
      .optional()
      .describe("replaces `command` if that is too long for its field"),
  })
  .loose();
type MainCommand = z.infer<typeof mainCommandSchema>;

/** @throws AppError invalid_request if the request is too large for the sandbox's snapshots */
export function toMainCommand(request: StartProcessRequest): MainCommand {
  const bytes = countBytes([JSON.stringify(request)]);
  if (bytes > LIMITS.requestBodyBytes) {
    const limit = `may have ${LIMITS.requestBodyBytes} bytes as JSON, not ${bytes}`;
    throw new AppError("invalid_request", `a main command is stored, and ${limit}`);
  }
  const { main: _main, env: _env, command, ...rest } = request;
  if (shortCommandSchema.safeParse(command).success) return { ...rest, command };
  return { ...rest, command: PLACEHOLDER, long: { command } };
}

export const fromMainCommand = ({ long, ...stored }: MainCommand): StartProcessRequest => ({
  ...stored,
  command: long?.command ?? stored.command,
  main: true,
});
