/** Archives that clients have uploaded for the steps of builds. */
import { z } from "zod";

export const uploadSchema = z.object({
  sha256: z.string().describe("the name under which it was uploaded"),
  project: z.string().optional().describe("the project in whose disk quota it counts"),
  size_bytes: z.number().nonnegative(),
  nodes: z.array(z.string()).describe("the nodes that have it"),
  expires_at: z.string().describe("when it is deleted, unless it is used before"),
  used_by: z.array(z.string()).describe("active jobs that build with it"),
});
export type UploadInfo = z.infer<typeof uploadSchema>;

export const uploadListSchema = z.object({
  items: z.array(uploadSchema).describe("largest first"),
  unanswered: z.array(z.object({ node_id: z.string(), reason: z.string() })),
});
export type UploadList = z.infer<typeof uploadListSchema>;
