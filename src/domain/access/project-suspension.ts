/** The suspension of a project: its requests, and what the nodes report about it. */
import { z } from "zod";
import { AppError } from "../base/errors.ts";
import { shortTextSchema } from "../base/schema-fields.ts";
import { projectSchema, type Project } from "./project.ts";

export type SuspensionState = Pick<Project, "suspended" | "past_suspensions">;

export const resumeProjectSchema = z.strictObject({
  timeout_s: z
    .number()
    .int()
    .min(0)
    .max(3_600)
    .optional()
    .describe("longest wait for the nodes to confirm; default: 30"),
});
export type ResumeProjectRequest = z.infer<typeof resumeProjectSchema>;

export const suspendProjectSchema = resumeProjectSchema.extend({
  reason: shortTextSchema
    .min(1)
    .optional()
    .describe("a note for operators; the project never sees it"),
});
export type SuspendProjectRequest = z.infer<typeof suspendProjectSchema>;

export const nodeSuspensionSchema = z.object({
  node_id: z.string(),
  confirmed: z
    .boolean()
    .describe(
      "after a suspension: nothing of the project runs on the node; after a resume: everything " +
        "runs again",
    ),
  reason: z.string().optional().describe("why the node has not confirmed"),
  sandboxes: z
    .array(z.object({ sandbox_id: z.string(), problem: z.string() }))
    .describe("up to 100 sandboxes that could not be paused, or could not continue"),
});
export type NodeSuspension = z.infer<typeof nodeSuspensionSchema>;

export const suspensionReportSchema = z.object({
  project: projectSchema,
  confirmed: z.boolean().describe("all nodes have confirmed"),
  nodes: z.array(nodeSuspensionSchema),
});
export type SuspensionReport = z.infer<typeof suspensionReportSchema>;

/** @param name absent for callers who must not learn the name */
export const suspendedError = (name?: string): AppError =>
  new AppError(
    "project_suspended",
    `${name === undefined ? "the project of this sandbox" : `project ${name}`} is suspended until an operator resumes it`,
  );

/** The total grows with every suspension, also by a wrong clock, because nodes notice a resume by it. */
export function endSuspension({ suspended, ...project }: Project, nowMs: number): Project {
  if (suspended === undefined) return project;
  const lengthMs = Math.max(1, Math.ceil(nowMs - Date.parse(suspended.at)));
  const total_ms = (project.past_suspensions?.total_ms ?? 0) + lengthMs;
  return { ...project, past_suspensions: { total_ms, ended_at: new Date(nowMs).toISOString() } };
}

/** Returns the time before which nothing of the project counts as unused. Infinite during a suspension. */
export function suspendedUntilMs({
  suspended,
  past_suspensions: past,
}: SuspensionState = {}): number {
  if (suspended !== undefined) return Infinity;
  return past === undefined ? -Infinity : Date.parse(past.ended_at);
}
