/** Health checks of a sandbox's main command, by docker's rules. */
import { z } from "zod";

const milliseconds = z
  .number()
  .int()
  .min(1)
  .max(2 ** 31 - 1);

export const healthCheckSchema = z.object({
  command: z.array(z.string().max(65_536)).min(1).max(256).describe("exit code 0 means healthy"),
  interval_ms: milliseconds.optional().describe("default: 30 s"),
  timeout_ms: milliseconds.optional().describe("default: 30 s"),
  start_period_ms: milliseconds
    .optional()
    .describe("time after the start in which failed checks do not count"),
  start_interval_ms: milliseconds
    .optional()
    .describe("interval during the start period; default: 5 s"),
  retries: z
    .number()
    .int()
    .min(1)
    .optional()
    .describe("number of failed checks in a row after which the sandbox is unhealthy; default: 3"),
});
export type HealthCheck = z.infer<typeof healthCheckSchema>;

export const healthStatusSchema = z.enum(["starting", "healthy", "unhealthy"]);

export const healthLogSchema = z.object({
  failures: z.number().describe("failed checks in a row"),
  checks: z
    .array(
      z.object({
        started_at: z.string(),
        ended_at: z.string(),
        exit_code: z.number().describe("-1 if the check did not start, or took too long"),
        output: z.string(),
      }),
    )
    .describe("the last five checks since the node's daemon started"),
});
export type HealthLog = z.infer<typeof healthLogSchema>;

const amount = z.number().min(0).nullish();

/** The form that images and docker's clients have. Times are nanoseconds, and 0 is the default. */
export const dockerHealthCheckSchema = z.object({
  Test: z.array(z.string()).nullish(),
  Interval: amount,
  Timeout: amount,
  StartPeriod: amount,
  StartInterval: amount,
  Retries: amount,
});
export type DockerHealthCheck = z.infer<typeof dockerHealthCheckSchema>;
