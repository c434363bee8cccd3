/** Logins that callers give for a registry. */
import { z } from "zod";
import { shortTextSchema, textSchema } from "../base/schema-fields.ts";
import { pullRulesSchema } from "./image-inspection.ts";

/**
 * Usernames that make the password a token, so that tokens take the same protected paths as
 * passwords. The first is the convention of docker's credential helpers.
 */
export const TOKEN_USERS = { identity: "<token>", registry: "<registry-token>" } as const;

export const registryLoginSchema = z.strictObject({
  registry: shortTextSchema.min(1).describe("HOST[:PORT], or a URL whose path is ignored"),
  registry_username: shortTextSchema
    .min(1)
    .describe(
      `\`${TOKEN_USERS.identity}\` for an identity token, \`${TOKEN_USERS.registry}\` for a bearer token`,
    ),
  registry_password: textSchema.min(1),
  pull_rules: pullRulesSchema.optional(),
});
export type RegistryLogin = z.infer<typeof registryLoginSchema>;
