/** Schemas of what a template's container runs, in requests and in stored values. */
import { z } from "zod";
import { shortTextSchema, stringMapSchema, textSchema } from "../../base/schema-fields.ts";
import { MAX_PROBE_TIMEOUT_MS, PROBE_DEFAULTS } from "./probe-defaults.ts";

/** Programs beside an idle main process. Each is a command for the image's `/bin/sh`. */
export const guestStartSchema = z.looseObject({
  command: z.string().optional(),
  ready: z.string().optional().describe("command that is repeated until it exits with 0"),
});

export const httpProbeSchema = z.strictObject({
  port: z.number().int().min(1).max(65_535),
  path: textSchema
    .startsWith("/")
    .optional()
    .describe(
      "path that must respond with a status from 200 to 399; without a path, any response is enough",
    ),
  timeout_ms: z
    .number()
    .int()
    .min(100)
    .max(MAX_PROBE_TIMEOUT_MS)
    .default(PROBE_DEFAULTS.timeout_ms),
  period_ms: z.number().int().min(10).max(60_000).default(PROBE_DEFAULTS.period_ms),
  success_threshold: z.number().int().min(1).max(100).default(PROBE_DEFAULTS.success_threshold),
  failure_threshold: z.number().int().min(1).max(10_000).default(PROBE_DEFAULTS.failure_threshold),
});

export const containerOverridesSchema = z.strictObject({
  command: z.array(textSchema).optional(),
  args: z.array(textSchema).optional(),
  working_dir: textSchema.optional(),
  envs: z.array(z.strictObject({ key: z.string().min(1).max(256), value: textSchema })).optional(),
  dns_config: z
    .strictObject({
      servers: z.array(z.union([z.ipv4(), z.ipv6()])).optional(),
      searches: z.array(shortTextSchema).optional(),
      options: z.array(shortTextSchema).optional(),
    })
    .optional(),
  resources: z
    .strictObject({
      cpu: shortTextSchema.optional(),
      mem: shortTextSchema.optional(),
      limit: stringMapSchema.optional(),
    })
    .optional(),
  security_context: z.record(z.string(), z.unknown()).optional(),
  probe: httpProbeSchema.optional(),
  annotations: stringMapSchema.optional(),
  volume_mounts: z
    .array(
      z.strictObject({
        name: shortTextSchema,
        mount_path: textSchema,
        read_only: z.boolean().optional(),
      }),
    )
    .optional(),
  r_limit: z.strictObject({ no_file: z.number().int().positive() }).optional(),
});
