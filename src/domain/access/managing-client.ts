/** The client program that manages a sandbox, a volume or a network. This grants no access. */
import { z } from "zod";

export const managingClientSchema = z
  .object({
    client: z
      .string()
      .regex(/^[\w.-]{1,64}$/, "must be at most 64 letters, digits, _, . and -")
      .describe("such as docker or mcp"),
    id: z.string().min(1).max(256).optional().describe("tells instances of that client apart"),
  })
  .describe("the client program that manages the object; this grants no access");
export type ManagingClient = z.infer<typeof managingClientSchema>;

export const ownerFilterSchema = z
  .string()
  .regex(/^[\w.-]{1,64}(:[\s\S]{1,256})?$/, "must be CLIENT or CLIENT:ID")
  .optional()
  .describe("only the objects whose `owner` is this CLIENT or CLIENT:ID");
