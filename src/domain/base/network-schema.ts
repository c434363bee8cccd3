/** The form of network rules, which sandboxes, templates, builds and projects share. */
import { z } from "zod";

const rulesSchema = z.array(z.string().max(256)).max(1_000);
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
