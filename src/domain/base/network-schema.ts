/** The form of network rules, which sandboxes, templates, builds and projects share. */
import { z } from "zod";

export const MAX_NETWORK_RULES = 1_000;

const rulesSchema = z.array(z.string().max(256)).max(MAX_NETWORK_RULES);
export const networkConfigSchema = z.strictObject({
  allow_internet_access: z
    .boolean()
    .optional()
    .describe(
      "false denies every destination that allow_out does not name, like 0.0.0.0/0 in deny_out",
    ),
  allow_out: rulesSchema
    .optional()
    .describe("addresses, networks and domains that may be reached, whatever deny_out says"),
  deny_out: rulesSchema.optional().describe("addresses and networks that can't be reached"),
});

/** A request that meets existing rules. */
export const networkChangeSchema = z.strictObject({
  allow_internet_access: networkConfigSchema.shape.allow_internet_access.describe(
    "false denies every destination that this request's allow_out does not name; true lifts " +
      "that denial, and keeps the others",
  ),
  allow_out: networkConfigSchema.shape.allow_out.describe(
    "addresses, networks and domains that may be reached. Without deny_out and " +
      "allow_internet_access, everything else is denied",
  ),
  deny_out: networkConfigSchema.shape.deny_out.describe(
    "addresses and networks that can't be reached, besides those that are denied already",
  ),
  remove: rulesSchema.optional().describe("entries to take out of allow_out and deny_out"),
  replace: z.boolean().optional().describe("true first removes all rules that the caller may lift"),
});
export type NetworkChange = z.infer<typeof networkChangeSchema>;
