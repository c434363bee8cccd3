/**
 * The form of an HTTP rule. Stored rules pass this schema too, so what only new rules must keep to
 * is in http-rule-checks.ts.
 */
import { z } from "zod";
import { isHostPattern } from "../network/host-pattern.ts";
import { HEADER_NAME, HEADER_VALUE, isFixedHeader } from "./http-headers.ts";

export const hostPatternSchema = z
  .string()
  .max(260)
  .refine(
    isHostPattern,
    "must be a host such as api.example.com, *.example.com or example.com:8443",
  );

const headerName = z
  .string()
  .regex(HEADER_NAME, "must be the name of a header")
  .refine((name) => !isFixedHeader(name), "cannot be set by a rule");
const headerValue = z
  .string()
  .regex(HEADER_VALUE, "must be one line of at most 8,192 ASCII characters");

export const MAX_HTTP_RULES = 256;

export const httpRuleSchema = z.strictObject({
  name: z
    .string()
    .min(1)
    .max(128)
    .optional()
    .describe("name in the request log; default: the rule's position"),
  action: z.enum(["allow", "deny"]),
  host: hostPatternSchema.optional().describe("default: all hosts"),
  scheme: z.enum(["http", "https"]).optional(),
  methods: z
    .array(z.string().regex(/^[A-Z-]{1,32}$/, "must be a method in capitals, such as GET"))
    .min(1)
    .max(16)
    .optional()
    .describe("default: all methods"),
  path: z
    .string()
    .max(1_024)
    .regex(
      /^\/[^*?#\s]*(\*[^*?#\s]*){0,16}$/,
      "must begin with /, and have no ?, # or space, and * at most 16 times",
    )
    .optional()
    .describe("* stands for any characters, also for /; default: all paths"),
  headers: z
    .record(headerName, headerValue)
    .optional()
    .describe(
      "headers to set in HTTPS requests; a value may contain ${secrets.NAME}. Responses of the " +
        "API hide the values",
    ),
  hidden_values: z
    .array(headerValue)
    .max(32)
    .optional()
    .describe("values that are masked in responses, as secrets are"),
});
export type HttpRule = z.infer<typeof httpRuleSchema>;
