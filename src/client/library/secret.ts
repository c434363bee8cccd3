/** The calls on a secret. */
import { parseSecretRule, qualifiedName } from "../../domain/core.ts";
import type { Client } from "../api/client.ts";
import type * as Api from "../api/schema.ts";
import { toRules } from "./rules.ts";
import type { Secret, SecretOptions } from "./types.ts";
import { BY_DAEMON, NO_OPTIONS, withOptionChecks } from "./unknown-options.ts";

export const toSecretRules = ({ rules }: Pick<SecretOptions, "rules">) =>
  rules && toRules(rules, parseSecretRule);

export function toSecret(client: Client, { project, name }: Api.Secret): Secret {
  const params = { name: qualifiedName(project, name) };
  const secret: Secret = {
    name,
    info: () => client.call("GET /v1/secrets/{name}", { params }),
    update: async (options) =>
      client.call("PUT /v1/secrets/{name}", {
        params,
        body: { ...options, rules: toSecretRules(options) },
      }),
    listSandboxes: () => client.call("GET /v1/secrets/{name}/sandboxes", { params }),
    delete: () => client.call("DELETE /v1/secrets/{name}", { params }),
  };
  return withOptionChecks("secret", secret, {
    info: NO_OPTIONS,
    update: BY_DAEMON,
    listSandboxes: NO_OPTIONS,
    delete: NO_OPTIONS,
  });
}
