/** Requests and responses of compat scans, and of taking over a node's versions as baseline. */
import { z } from "zod";

const id = z.string().trim().min(1, "must not be blank").max(256);
const count = z.number().int().nonnegative();

export const rescanCompatSchema = z.strictObject({
  node_ids: z.array(id).max(1_000).default([]),
  all_nodes: z.boolean().default(false).describe("every healthy node"),
});
export type RescanCompatRequest = z.infer<typeof rescanCompatSchema>;

export const nodeScanSchema = z.object({
  node_id: z.string(),
  healthy: z
    .boolean()
    .describe("false: the node is down, so the scan could not update its replicas"),
  scanned: count.describe("READY replicas that were checked"),
  changed: count.describe("replicas whose status changed"),
  stale: count,
  unknown: count,
});
export type NodeScan = z.infer<typeof nodeScanSchema>;

export const compatScanSchema = z.object({ nodes: z.array(nodeScanSchema) });
export type CompatScan = z.infer<typeof compatScanSchema>;

export const adoptedCompatSchema = z.object({
  template_id: z.string(),
  updated: count.describe("replicas that now have the versions of their node"),
  nodes: z.array(z.string()).describe("nodes of these replicas"),
});
export type AdoptedCompat = z.infer<typeof adoptedCompatSchema>;
