/** Events for live readers: lines of a job's log, and changes. */
import { z } from "zod";

export const logLineSchema = z.object({
  sequence: z.number().int(),
  at: z.string(),
  level: z.enum(["debug", "info", "warn", "error"]),
  message: z.string(),
});
export type JobLogLine = z.infer<typeof logLineSchema>;

/** A change of a replicated entry or of something local to the node. */
export const eventSchema = z.object({
  id: z.string(),
  at: z.string(),
  type: z.enum([
    "template",
    "job",
    "job-progress",
    "job-log",
    "artifact",
    "replica",
    "node",
    "sandbox",
    "cluster",
    "swarm",
    "resnapshot",
    "tag",
  ]),
  subject: z.string(),
  node_id: z.string().optional().describe("for a sandbox of another node: that node"),
  data: z.record(z.string(), z.unknown()),
});
export type ChangeEvent = z.infer<typeof eventSchema>;
