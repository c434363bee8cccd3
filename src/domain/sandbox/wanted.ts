/** What a start is to achieve. The sandbox's row has this state until the start has ended. */
import { z } from "zod";
import { ROLES } from "../access/roles.ts";
import { startNetworksSchema } from "../guest/network/private-network.ts";

export const wantedSchema = z.looseObject({
  state: z
    .enum(["command", "idle", "stopped"])
    .describe(
      "command: a guest that runs the command; idle: a guest without the command; stopped: no " +
        "guest, because a stop has cancelled the start",
    ),
  cause: z.enum(["creation", "request", "policy", "resume", "rollback", "lease"]),
  boots_idle: z.boolean().optional().describe("the guest boots without the template's own command"),
  timeout_s: z.number().int().optional().describe("the sandbox's timeout, counted from the boot"),
  grace_s: z
    .number()
    .int()
    .optional()
    .describe("rest of the grace period of a stop that the host's shutdown interrupted"),
  resumes: z.boolean().optional().describe("the paused sandbox has yet to boot from its disk"),
  joins: z
    .object({ networks: startNetworksSchema, role: z.enum(ROLES).optional() })
    .optional()
    .describe(
      "the networks that the sandbox has yet to join, and the role of the caller that created " +
        "the sandbox",
    ),
  join_error: z
    .string()
    .optional()
    .describe("why a network has refused the sandbox; the next start tries again"),
});
export type Wanted = z.infer<typeof wantedSchema>;
