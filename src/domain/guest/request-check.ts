/** The question what the proxy would do with a request of a sandbox, and its answer. */
import { z } from "zod";
import { loggedRequestSchema } from "./egress.ts";

export const checkedRequestSchema = z.strictObject({
  method: z.string().regex(/^[A-Za-z-]{1,32}$/, "must have a method such as GET"),
  url: z
    .string()
    .max(4_096)
    .refine(
      (text) => /^https?:\/\/[^\s/?#\\]+([/?#]\S*)?$/i.test(text) && URL.canParse(text),
      "must have a URL such as https://api.example.com/v1/models",
    ),
});
export type CheckedRequest = z.infer<typeof checkedRequestSchema>;

const decisionSchema = loggedRequestSchema.pick({ rule: true, rule_text: true }).extend({
  allowed: z.boolean(),
  reason: z.string().optional().describe("why the request would fail"),
});
export type RequestDecision = z.infer<typeof decisionSchema>;

export const requestCheckSchema = decisionSchema.extend({
  secrets: z
    .array(decisionSchema.extend({ name: z.string() }))
    .describe(
      "the decision for the request with each secret that it can get. If all are denied, so is the request",
    ),
});
export type RequestCheck = z.infer<typeof requestCheckSchema>;
