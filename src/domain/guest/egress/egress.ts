/**
 * What the proxy does with a sandbox's outgoing requests: secrets, HTTP rules, an upstream proxy.
 */
import { z } from "zod";
import { ownerSchema } from "../../access/project.ts";
import type { FieldProblem } from "../../base/errors.ts";
import { withoutUndefined } from "../../base/fields.ts";
import { HTTP_PORTS, splitHostPort } from "../network/host-pattern.ts";
import { SECRET_REFERENCE } from "./http-headers.ts";
import { type HttpRule, MAX_HTTP_RULES, httpRuleSchema } from "./http-rule.ts";
import { encryptedSchema, secretNameSchema } from "./secret.ts";

function isProxyUrl(text: string): boolean {
  try {
    const { protocol, hostname, pathname, username, password } = new URL(text);
    decodeURIComponent(`${username}:${password}`);
    return /^(https?|socks5h?):$/.test(protocol) && hostname !== "" && pathname.length <= 1;
  } catch {
    return false;
  }
}

export const proxyUrlSchema = z
  .string()
  .max(2_048)
  .refine(isProxyUrl, "must be http://, https:// or socks5://[USER:PASSWORD@]HOST:PORT");

const upstreamProxySchema = z.strictObject({
  url: proxyUrlSchema,
  tls: z
    .strictObject({
      ca: z.string().max(16_384).optional(),
      server_name: z.string().max(255).optional(),
    })
    .optional()
    .describe("connects to the proxy by TLS, as https:// does"),
});
export type UpstreamProxy = z.infer<typeof upstreamProxySchema>;

export const egressRulesSchema = z.strictObject({
  rules: z
    .array(httpRuleSchema)
    .max(MAX_HTTP_RULES)
    .optional()
    .describe("the first rule that matches decides; a request without a match is allowed"),
  proxy: upstreamProxySchema
    .optional()
    .describe("upstream proxy for all TCP connections that the network rules allow"),
});
export type EgressRules = z.infer<typeof egressRulesSchema>;

const secretUseSchema = z.strictObject({
  name: secretNameSchema,
  variable: z
    .string()
    .regex(/^[A-Za-z_]\w{0,127}$/, "must be the name of a variable")
    .optional()
    .describe(
      "environment variable that gets the placeholder; default: the secret's name in capitals, " +
        "with _ for dots and dashes",
    ),
});
export type SecretUse = z.infer<typeof secretUseSchema>;
export const secretUsesSchema = z.array(secretUseSchema).max(64);

export const toSecretVariable = ({ name, variable }: SecretUse): string =>
  variable ?? name.toUpperCase().replaceAll(/\W/g, "_");

export const egressSchema = egressRulesSchema.extend({ secrets: secretUsesSchema.optional() });
export type EgressRequest = z.infer<typeof egressSchema>;

/** A request that meets existing rules. */
export const egressUpdateSchema = egressRulesSchema.extend({
  rules: egressRulesSchema.shape.rules.describe(
    "put before the present rules, which stay unless a new rule covers them. The first rule " +
      "that matches decides; a request without a match is allowed",
  ),
  replace: z.boolean().optional().describe("true first removes the present rules and the proxy"),
});
export type EgressUpdate = z.infer<typeof egressUpdateSchema>;

export const startEgressSchema = egressUpdateSchema.extend({ secrets: egressSchema.shape.secrets });
export type StartEgress = z.infer<typeof startEgressSchema>;

/** In a sandbox's stored request. The proxy trusts only `encrypted`, which has the whole rules. */
export const storedEgressSchema = egressRulesSchema
  .extend({
    project: ownerSchema,
    secrets: z.array(secretUseSchema.extend({ placeholder: z.string().min(32).max(128) })).max(64),
    /** TCP ports that lead to the proxy; 0 for all. */
    ports: z.array(z.number().int().min(0).max(65_535)).max(64),
    certificate: z.string().max(8_192).optional(),
    encrypted: encryptedSchema.optional(),
    /** The role use has chosen the rules, and may change them in this sandbox. */
    is_changeable: z.boolean().optional(),
  })
  .loose();
export type StoredEgress = z.infer<typeof storedEgressSchema>;

/** The proxy reads only `encrypted`, so rules that a template's request has beside it would do nothing. */
export const templateEgressProblems = ({
  egress,
}: {
  egress?: StoredEgress | undefined;
}): FieldProblem[] =>
  egress?.encrypted === undefined && (egress?.rules?.[0] ?? egress?.proxy) !== undefined
    ? [
        {
          pointer: "/egress",
          detail: "has no effect in a template: give HTTP rules to its sandboxes, or to a secret",
        },
      ]
    : [];

/** Leaves out all that may be a key or a password. */
export function hideEgressValues({ rules, proxy }: EgressRules): EgressRules {
  const url = proxy && Object.assign(new URL(proxy.url), { password: "" });
  return withoutUndefined({
    rules: rules?.map(({ hidden_values: _hidden, headers, ...rule }) => ({
      ...rule,
      ...(headers && {
        headers: Object.fromEntries(Object.keys(headers).map((name) => [name, "***"])),
      }),
    })),
    proxy: url && { ...proxy, url: url.href },
  });
}

export const describeEgress = ({ rules, proxy, secrets }: StoredEgress): EgressRequest =>
  withoutUndefined({
    rules,
    proxy,
    secrets: secrets.map((secret) => ({ name: secret.name, variable: toSecretVariable(secret) })),
  });

export const listSecretReferences = ({ headers = {} }: HttpRule): string[] =>
  Object.values(headers).flatMap((value) =>
    [...value.matchAll(SECRET_REFERENCE)].map(([, name = ""]) => name.toLowerCase()),
  );

/** Lists the ports on which requests can match a rule, or get a secret with those hosts. */
export function listHttpPorts(
  rules: readonly HttpRule[],
  secretHosts: readonly string[],
): number[] {
  const ofRules = rules.flatMap(
    ({ host = "", scheme }) =>
      splitHostPort(host).port ?? (scheme ? HTTP_PORTS[scheme] : Object.values(HTTP_PORTS)),
  );
  return [
    ...new Set([
      ...ofRules,
      ...secretHosts.map((host) => splitHostPort(host).port ?? HTTP_PORTS.https),
    ]),
  ];
}

export const loggedRequestSchema = z.object({
  time: z.string(),
  scheme: z.string().optional().describe("http or https"),
  host: z.string(),
  method: z.string(),
  path: z.string().describe("without the query"),
  status: z.number().describe("0 without a response"),
  sent_bytes: z.number(),
  received_bytes: z.number(),
  rule: z
    .string()
    .optional()
    .describe("the name or position of the deciding rule, such as `#2`, or `KEY#2` in a secret"),
  rule_text: z.string().optional().describe("the text of that rule when it decided"),
  secrets: z.array(z.string()).describe("names of the secrets that were added"),
  error: z
    .string()
    .optional()
    .describe("why the proxy has refused the request, or could not pass it on"),
  response_changes: z
    .array(z.string())
    .optional()
    .describe("how the proxy has changed the response: `decompressed`, `masked`"),
});
export type LoggedRequest = z.infer<typeof loggedRequestSchema>;
