/** What a start is to achieve. The sandbox's row has this state until the start has ended. */
import { z } from "zod";
import { ROLES } from "../access/roles.ts";
import { startNetworksSchema } from "../guest/network/private-network.ts";

export const wantedSchema = z.looseObject({
  state: z
    .enum(["command", "idle", "stopped"])
    .describe("a guest with its command, only a guest, or after a stop no guest"),
  cause: z.enum(["creation", "request", "policy", "resume", "rollback", "lease"]),
  boots_idle: z.boolean().optional().describe("a boot leaves out the template's own command"),
  timeout_s: z.number().int().optional().describe("the timeout from the boot on"),
  grace_s: z
    .number()
    .int()
    .optional()
    .describe("what a shutdown has left of a stop's grace period"),
  resumes: z.boolean().optional().describe("the paused sandbox has yet to boot from its disk"),
  joins: z
    .object({ networks: startNetworksSchema, role: z.enum(ROLES).optional() })
    .optional()
    .describe("the networks that the sandbox has yet to join, and the role of its creator"),
  join_error: z
    .string()
    .optional()
    .describe("why a network has refused the sandbox; the next start tries again"),
});
export type Wanted = z.infer<typeof wantedSchema>;
