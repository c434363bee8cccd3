/** Events for live readers: lines of a job's log, and changes. */
import { z } from "zod";

export const logLineSchema = z.object({
  sequence: z.number().int(),
  at: z.string(),
  level: z.enum(["debug", "info", "warn", "error"]),
  message: z.string(),
  step: z
    .object({
      stage: z.number().int().describe("position in the build's stages, from 0"),
      index: z.number().int().describe("position in the stage's steps, from 0"),
      state: z
        .enum(["started", "cached"])
        .describe("`cached` also applies to all earlier steps of the stage"),
    })
    .optional()
    .describe("the step of a build that the line announces"),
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
  project: z.string().optional().describe("the project that owns the subject"),
  shared: z.boolean().optional().describe("the subject is a template that all projects may run"),
  node_id: z.string().optional().describe("for a sandbox of another node: that node"),
  data: z.record(z.string(), z.unknown()),
});
export type ChangeEvent = z.infer<typeof eventSchema>;
