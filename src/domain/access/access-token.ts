/**
 * Access tokens of the cluster. Each is a record that every node has, with the hash of its secret.
 */
import { z } from "zod";
import { timestampSchema, shortTextSchema } from "../base/schema-fields.ts";
import { projectNameSchema } from "./project.ts";
import { ROLES } from "./roles.ts";

const PATTERN = /^[A-Za-z0-9*][A-Za-z0-9*._:/@-]{0,127}$/;
const DAY_SECONDS = 24 * 3_600;

const NAME_RULE = "must be letters, digits, dots, dashes and underscores";
export const tokenNameSchema = z.string().regex(/^[A-Za-z0-9][A-Za-z0-9._-]{0,63}$/, NAME_RULE);

export const accessTokenSchema = z.looseObject({
  token_id: shortTextSchema,
  name: shortTextSchema,
  role: z.enum(ROLES),
  project: shortTextSchema.optional().describe("the token sees only what this project owns"),
  /** Patterns of templates, for the role `use`. */
  templates: z.array(shortTextSchema).max(64).optional(),
  secret_sha256: shortTextSchema,
  created_at: timestampSchema,
  created_by: shortTextSchema,
  expires_at: timestampSchema.optional(),
  revoked_at: timestampSchema.optional(),
  revoked_by: shortTextSchema.optional(),
  last_used_at: timestampSchema.optional(),
});
export type AccessToken = z.infer<typeof accessTokenSchema>;

export const createAccessTokenSchema = z
  .strictObject({
    name: tokenNameSchema.optional().describe("name in lists and in the audit trail"),
    role: z.enum(ROLES).describe("each role includes the roles before it: read, use, write, admin"),
    project: projectNameSchema.optional().describe("limits the token to what this project owns"),
    templates: z
      .array(z.string().regex(PATTERN, "must be a template's id, name or tag; * stands for any"))
      .min(1)
      .max(64)
      .optional()
      .describe(
        "for the role `use`: templates that the token may run, by id, name or tag; default: all",
      ),
    ttl_seconds: z
      .number()
      .int()
      .min(1)
      .max(3_650 * DAY_SECONDS)
      .optional()
      .describe("seconds until the token expires; default: never"),
    e2b: z.boolean().optional().describe("makes a token in the form that E2B's SDKs accept"),
  })
  .refine(({ role, templates }) => templates === undefined || role === "use", {
    path: ["templates"],
    error: "needs the role use",
  })
  .refine(({ role, project }) => project === undefined || role !== "admin", {
    path: ["role"],
    error: "must be read, use or write for the token of a project",
  });
export type CreateAccessTokenRequest = z.infer<typeof createAccessTokenSchema>;

export const accessTokenViewSchema = accessTokenSchema.omit({ secret_sha256: true }).extend({
  state: z.enum(["active", "expired", "revoked"]),
});
export type AccessTokenView = z.infer<typeof accessTokenViewSchema>;

export const accessTokenListSchema = z.object({
  items: z.array(accessTokenViewSchema),
  required: z
    .boolean()
    .describe(
      "requests over TCP need a token, also for reading; true once the first token has been created",
    ),
  has_token_file: z
    .boolean()
    .optional()
    .describe("this node also accepts the tokens of api_token_file, which have the role admin"),
});
export type AccessTokenList = z.infer<typeof accessTokenListSchema>;

export const createdAccessTokenSchema = accessTokenViewSchema.extend({
  token: z.string().describe("the secret, shown only here"),
  note: z.string().optional().describe("effects of the cluster's first token"),
});
export type CreatedAccessToken = z.infer<typeof createdAccessTokenSchema>;

export function accessTokenState(
  token: Pick<AccessToken, "expires_at" | "revoked_at">,
  now: number,
): AccessTokenView["state"] {
  if (token.revoked_at !== undefined) return "revoked";
  return token.expires_at !== undefined && Date.parse(token.expires_at) <= now
    ? "expired"
    : "active";
}

export const accessTokenView = (
  { secret_sha256: _secret, ...token }: AccessToken,
  now: number,
): AccessTokenView => ({ ...token, state: accessTokenState(token, now) });
