/** Optional hard limits of a sandbox. Without them it gets whatever its neighbours leave idle. */
import { z } from "zod";
import { diskIopsSchema, diskRateSchema, networkRateSchema } from "../../base/schema-fields.ts";

export const sandboxLimitsSchema = z.strictObject({
  cpu_millis: z
    .number()
    .int()
    .min(100)
    .max(1_024_000)
    .optional()
    .describe("processor time; 1000 is one processor. Needs cgroups on the node"),
  disk_bytes_per_s: diskRateSchema
    .optional()
    .describe("bytes read and written per second, on the sandbox's disk and volumes together"),
  disk_iops: diskIopsSchema
    .optional()
    .describe("read and write requests per second, on the sandbox's disk and volumes together"),
  network_bytes_per_s: networkRateSchema
    .optional()
    .describe("bytes per second through the sandbox's network card, in each direction"),
});
export type SandboxLimits = z.infer<typeof sandboxLimitsSchema>;
