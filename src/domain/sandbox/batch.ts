/** A request for many equal sandboxes, and the lines of its response. */
import { z } from "zod";
import {
  ANY_NODE,
  forkedSchema,
  runSandboxSchema,
  type RunSandboxRequest,
} from "./sandbox-requests.ts";

export const MAX_BATCH = 1_000;

export const runBatchSchema = runSandboxSchema.omit({ sandbox_id: true }).extend({
  count: z.number().int().min(1).max(MAX_BATCH).describe("number of sandboxes"),
  // Leaves room for the dash and the number.
  name: z
    .string()
    .regex(
      /^[A-Za-z0-9][\w.-]{0,122}$/,
      "must be at most 123 letters, digits, _, . and -, and begin with a letter or digit",
    )
    .optional()
    .describe("the sandboxes are called NAME-1, NAME-2, …"),
  node: runSandboxSchema.shape.node.describe(
    "id of the only node that may start the sandboxes, or self",
  ),
});
export type RunBatchRequest = z.infer<typeof runBatchSchema>;

const count = z.number().int().nonnegative();

/** A result, the end, or an empty object that keeps the connection alive. */
export const batchEventSchema = forkedSchema.extend({
  index: count
    .optional()
    .describe(
      "number of the sandbox in the batch, from 1; results arrive in the order in which the " +
        "starts end",
    ),
  done: z.object({ started: count, failed: count }).optional().describe("present in the last line"),
});
export type BatchEvent = z.infer<typeof batchEventSchema>;

/** @param index from 1 */
export const batchMember = (
  { count: _count, name, node = ANY_NODE, ...shared }: RunBatchRequest,
  index: number,
): RunSandboxRequest => ({
  ...shared,
  node,
  ...(name === undefined ? {} : { name: `${name}-${index}` }),
});
