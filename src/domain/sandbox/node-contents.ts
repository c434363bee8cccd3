/** What is on a node: what remains during a drain, and what the cluster loses with the node. */
import { z } from "zod";
import { SANDBOX_STATUSES } from "./sandbox.ts";

const itemSchema = z.object({
  kind: z.enum(["sandbox", "volume", "snapshot"]),
  id: z.string().describe("id of a sandbox or snapshot, or qualified name of a volume"),
});

const evacuationSchema = z.object({
  is_active: z.boolean(),
  moved: z
    .number()
    .int()
    .describe("sandboxes and free volumes that have left, and snapshots that were copied"),
  sent_bytes: z.number(),
  moving: z.array(itemSchema),
  failed: z
    .array(itemSchema.extend({ code: z.string(), reason: z.string() }))
    .describe("what could not be moved, and why"),
});
export type Evacuation = z.infer<typeof evacuationSchema>;

const isCopied = z.boolean().optional().describe("another holder has its present state");

export const nodeContentsSchema = z.object({
  node_id: z.string(),
  drained: z.boolean().describe("the node itself knows that it is drained, if it responds"),
  responds: z.boolean().describe("if not, the lists are what the cluster last heard"),
  pending: z
    .number()
    .int()
    .nonnegative()
    .describe("starts, other creations, and handovers of on-demand images under way"),
  evacuation: evacuationSchema
    .optional()
    .describe("progress of a drain with move; absent without one, and after a restart of the node"),
  leaving: z
    .object({ obstacles: z.array(z.string()).describe("why it could not leave so far") })
    .optional()
    .describe("present while the node moves everything away in order to leave"),
  sandboxes: z.array(
    z.object({
      sandbox_id: z.string(),
      name: z.string().optional(),
      project: z.string().optional(),
      template_id: z.string(),
      status: z.enum(SANDBOX_STATUSES),
      created_at: z.string(),
      started_by: z.string().optional(),
      end_at: z.string().optional(),
      is_copied: isCopied,
    }),
  ),
  volumes: z.array(
    z.object({
      name: z.string(),
      project: z.string().optional(),
      size_bytes: z.number().nonnegative(),
      created_at: z.string(),
      is_copied: isCopied,
    }),
  ),
});
export type NodeContents = z.infer<typeof nodeContentsSchema>;
