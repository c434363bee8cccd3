/** Archives that clients have uploaded for the steps of builds. */
import { z } from "zod";

export const uploadSchema = z.object({
  sha256: z.string().describe("the hash under which the archive was uploaded"),
  project: z.string().optional().describe("the project whose disk quota the upload counts towards"),
  size_bytes: z.number().nonnegative(),
  nodes: z.array(z.string()).describe("the nodes that have the upload"),
  expires_at: z.string().describe("when the upload is deleted, unless it is used before then"),
  used_by: z.array(z.string()).describe("active jobs that need the upload"),
});
export type UploadInfo = z.infer<typeof uploadSchema>;

export const uploadListSchema = z.object({
  items: z.array(uploadSchema).describe("largest first"),
  unanswered: z.array(z.object({ node_id: z.string(), reason: z.string() })),
});
export type UploadList = z.infer<typeof uploadListSchema>;
