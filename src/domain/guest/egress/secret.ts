/**
 * Secrets that the proxy adds to a sandbox's requests, and each project's certificate authority.
 */
import { z } from "zod";
import { qualifiedName } from "../../access/ownership.ts";
import { ownerSchema } from "../../access/project.ts";
import { MAX_HTTP_RULES, hostPatternSchema, httpRuleSchema } from "./http-rule.ts";

export const secretNameSchema = z
  .string()
  .regex(/^\w[\w.-]{0,127}$/, "must be up to 128 letters, digits, dots, dashes and underscores");

/** AES-256-GCM: nonce, ciphertext and tag in base64. */
export const encryptedSchema = z.object({
  key_id: z.string().regex(/^[0-9a-f]{64}$/, "must be 64 hexadecimal digits"),
  data: z.string().max(262_144),
});
export type Encrypted = z.infer<typeof encryptedSchema>;

const hosts = z.array(hostPatternSchema).max(32);
const rules = z
  .array(httpRuleSchema.pick({ action: true, host: true, scheme: true, methods: true, path: true }))
  .max(MAX_HTTP_RULES)
  .describe(
    "rules for each request that would get the secret's value, whatever the sandbox's own " +
      "rules allow. The first match decides, and a request without a match is allowed",
  );
const version = z.number().int().min(1);
const labels = z
  .record(z.string().max(256), z.string().max(1_024))
  .refine((all) => Object.keys(all).length <= 32, "must have at most 32 entries");

export const createSecretSchema = z.strictObject({
  name: secretNameSchema,
  value: z.string().regex(/^[ -~]{1,8192}$/, "must be one line of 1 to 8,192 ASCII characters"),
  hosts: hosts.describe(
    "the only hosts that get the value. If the list is empty, the value goes only to the " +
      "hosts of HTTP rules in which a caller with the role `write` names the secret",
  ),
  rules: rules.optional(),
  labels: labels.optional(),
});
export type CreateSecretRequest = z.infer<typeof createSecretSchema>;

/** What is left out stays. New hosts need the value, so that only somebody who knows it can send it there. */
export const updateSecretSchema = createSecretSchema
  .omit({ name: true })
  .partial()
  .extend({
    rules: rules
      .optional()
      .describe(
        "put before the present rules, which stay unless a new rule covers them; an empty list " +
          "removes all rules",
      ),
    replace_rules: z.boolean().optional().describe("true first removes the present rules"),
  });
export type UpdateSecretRequest = z.infer<typeof updateSecretSchema>;

export const secretSchema = z.object({
  secret_id: z.string().max(64),
  name: secretNameSchema,
  project: ownerSchema,
  hosts,
  rules: rules.optional(),
  labels,
  version,
  created_at: z.string().max(64),
  updated_at: z.string().max(64),
});
export type SecretInfo = z.infer<typeof secretSchema>;

export const secretUsersSchema = z.object({
  items: z.array(
    z.object({
      sandbox_id: z.string(),
      name: z.string().optional(),
      node_id: z.string(),
      status: z.string(),
      variables: z
        .array(z.string())
        .describe("environment variables that hold the secret's placeholder"),
      in_header: z
        .boolean()
        .describe("one of the sandbox's HTTP rules puts the secret into a header"),
    }),
  ),
  unanswered: z
    .array(z.object({ node_id: z.string(), reason: z.string() }))
    .optional()
    .describe("nodes that did not respond, whose sandboxes may be missing"),
});
export type SecretUsers = z.infer<typeof secretUsersSchema>;

export const secretRecordSchema = secretSchema.extend({ encrypted: encryptedSchema }).loose();
export type SecretRecord = z.infer<typeof secretRecordSchema>;

export const authorityRecordSchema = z.looseObject({
  project: ownerSchema,
  certificate: z.string().max(8_192),
  /** The private key. */
  encrypted: encryptedSchema,
});
export type AuthorityRecord = z.infer<typeof authorityRecordSchema>;

export const toAuthorityId = (project: string | undefined): string => qualifiedName(project, "ca");

/** Names do not differ by case, as in E2B's API. */
export const toSecretKey = (project: string | undefined, name: string): string =>
  qualifiedName(project, name.toLowerCase());
