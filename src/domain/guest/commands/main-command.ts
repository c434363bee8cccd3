/** A sandbox's main command, as it is stored for later starts. */
import { z } from "zod";
import { pickFields, withoutUndefined } from "../../base/fields.ts";
import { AppError } from "../../base/errors.ts";
import { invalidField } from "../../base/field-problems.ts";
import { LIMITS } from "../../base/limits.ts";
import { countBytes } from "../../base/request-rules.ts";
import { sandboxEndSchema } from "./end-reason.ts";
import { healthCheckSchema, healthStatusSchema } from "./health-check.ts";
import {
  type StartProcessRequest,
  signalSandboxSchema,
  startProcessSchema,
} from "./process-requests.ts";

/** What the API promises of `command` in the request of a snapshot. */
const shortCommandSchema = z.array(z.string().max(65_536)).min(1).max(10_000);
/** Stands in `command` when `long` has the command. */
const PLACEHOLDER = ["/the main command is in the field long"];

export const graceSchema = z.number().int().min(0).max(3_600);

export const mainRequestSchema = startProcessSchema
  .omit({ env: true, main: true, timeout_s: true })
  .extend({
    stop_signal: signalSandboxSchema.shape.signal
      .optional()
      .describe("signal that a stop sends first; default: SIGTERM"),
    stop_grace_s: graceSchema.optional().describe("default of grace_s in a stop"),
    health_check: healthCheckSchema.optional(),
  });
export type MainRequest = z.infer<typeof mainRequestSchema>;

export const mainStateSchema = z.looseObject({
  pending: z
    .boolean()
    .optional()
    .describe("the main command has not been started since the sandbox's last boot"),
  started_at: z.string().optional().describe("when the main command was last started"),
  runs_unattended: z
    .boolean()
    .optional()
    .describe(
      "with delete_when: detached, the command awaits no input, and so may finish without a " +
        "client that has lost its connection",
    ),
  earlier_end: sandboxEndSchema
    .optional()
    .describe("how the main command ended before the sandbox's last boot"),
  error: z
    .object({ code: z.string(), detail: z.string() })
    .optional()
    .describe("why the main command could not be started"),
  health: healthStatusSchema.optional().describe("present if the main command has a health check"),
});
export type MainState = z.infer<typeof mainStateSchema>;

export const mainCommandSchema = mainRequestSchema
  .extend({
    command: shortCommandSchema.describe("the program and its arguments"),
    long: z
      .looseObject({ command: z.array(z.string()).min(1) })
      .optional()
      .describe("holds the whole command if it is too long for the field `command`"),
  })
  .loose();
type MainCommand = z.infer<typeof mainCommandSchema>;

/** @throws AppError invalid_request if the request has a timeout, or is too large to be stored */
export function toMainCommand(request: StartProcessRequest, earlier?: MainCommand): MainCommand {
  if (request.timeout_s !== undefined)
    throw invalidField(
      "/timeout_s",
      "must be absent for a main command: give the sandbox a timeout",
    );
  const bytes = countBytes([JSON.stringify(request)]);
  if (bytes > LIMITS.requestBodyBytes) {
    const limit = `may have ${LIMITS.requestBodyBytes} bytes as JSON, not ${bytes}`;
    throw new AppError("invalid_request", `a main command is stored, and ${limit}`);
  }
  const { main: _main, env: _env, command, ...given } = request;
  // They are the sandbox's, and hold for all its commands.
  const rest = {
    ...(earlier && pickFields(earlier, ["user", "working_dir"])),
    ...withoutUndefined(given),
  };
  if (shortCommandSchema.safeParse(command).success) return { ...rest, command };
  return { ...rest, command: PLACEHOLDER, long: { command } };
}

export const fromMainCommand = ({ long, ...stored }: MainCommand): MainRequest => ({
  ...stored,
  command: long?.command ?? stored.command,
});
