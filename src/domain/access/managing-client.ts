/** The client program that manages a sandbox, a volume or a network. This grants no access. */
import { z } from "zod";

export const managingClientSchema = z
  .object({
    client: z.string().min(1).max(64).describe("such as docker or mcp"),
    id: z.string().min(1).max(256).optional().describe("tells instances of that client apart"),
  })
  .describe("the client program that manages the object; this grants no access");
export type ManagingClient = z.infer<typeof managingClientSchema>;
