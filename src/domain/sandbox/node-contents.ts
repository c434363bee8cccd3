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
    .describe("sandboxes and unused volumes that have moved away, and snapshots that were copied"),
  sent_bytes: z.number(),
  moving: z.array(itemSchema),
  failed: z
    .array(itemSchema.extend({ code: z.string(), reason: z.string() }))
    .describe("what could not be moved, and why"),
});
export type Evacuation = z.infer<typeof evacuationSchema>;

const isCopied = z.boolean().optional().describe("a current copy exists outside this node");

export const nodeContentsSchema = z.object({
  node_id: z.string(),
  drained: z
    .boolean()
    .describe("the node is drained; if the node responds, it has learned of the drain itself"),
  responds: z.boolean().describe("false: the lists show what the cluster last heard from the node"),
  pending: z
    .number()
    .int()
    .nonnegative()
    .describe(
      "number of operations in progress: starts, other creations, and handovers of on-demand images",
    ),
  evacuation: evacuationSchema
    .optional()
    .describe(
      "progress of a drain with `move`; absent without such a drain, and after a restart of " +
        "the node",
    ),
  leaving: z
    .object({
      obstacles: z.array(z.string()).describe("why the node has not been able to leave yet"),
    })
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
