/** Translates the HTTP rules and proxies of E2B's and CubeSandbox's clients. */
import { z } from "zod";
import {
  type EgressRules,
  type HttpRule,
  type UpstreamProxy,
  assertNoProblems,
  egressRulesSchema,
  isOfDomain,
  singleRuleProblems,
  splitHostPort,
  renameFields,
} from "../../../domain/index.ts";
import { invalidFields } from "../kit/response.ts";
import { notOffered } from "./body.ts";

const transformsSchema = z.record(
  z.string(),
  z.array(
    z.strictObject({
      transform: z.strictObject({ headers: z.record(z.string(), z.string()).nullish() }).nullish(),
    }),
  ),
);

const cubeRuleSchema = z.strictObject({
  name: z.string().optional(),
  match: z
    .strictObject({
      sni: z.string(),
      host: z.string(),
      method: z.array(z.string()),
      path: z.string(),
      scheme: z.enum(["http", "https"]),
      port: z.number(),
    })
    .partial(),
  action: z.strictObject({
    allow: z.boolean(),
    inject: z
      .array(
        z.strictObject({ header: z.string(), secret: z.string(), format: z.string().optional() }),
      )
      .optional(),
    /** Every request is logged, without headers and bodies. */
    audit: z.string().optional(),
  }),
});

export const egressFieldsSchema = z.object({
  rules: z.union([z.array(cubeRuleSchema), transformsSchema]).nullish(),
  egressProxy: z
    .strictObject({
      address: z.string(),
      username: z.string().nullish(),
      password: z.string().nullish(),
      tls: z
        .strictObject({
          enabled: z.boolean().nullish(),
          caCert: z.string().nullish(),
          serverName: z.string().nullish(),
        })
        .nullish(),
    })
    .nullish(),
});
type EgressFields = z.infer<typeof egressFieldsSchema>;

function toOwnReferences(value: string): string {
  const own = value.replaceAll("${e2b.secrets.", "${secrets.");
  if (own.includes("${e2b.")) throw notOffered("network/rules", "can name only secrets here");
  return own;
}

/** An exact host wins, and then the longest wildcard. */
const fromTransforms = (hosts: z.infer<typeof transformsSchema>): HttpRule[] =>
  Object.entries(hosts)
    .toSorted(
      ([a], [b]) => Number(a.startsWith("*")) - Number(b.startsWith("*")) || b.length - a.length,
    )
    .map(([host, entries]) => ({
      action: "allow",
      scheme: "https",
      host,
      headers: Object.fromEntries(
        entries
          .flatMap(({ transform }) => Object.entries(transform?.headers ?? {}))
          .map(([name, value]) => [name, toOwnReferences(value)]),
      ),
    }));

/** The hosts of the rules get only what a rule allows. A rule without a host is for all of them. */
function fromCubeRules(rules: readonly z.infer<typeof cubeRuleSchema>[]): HttpRule[] {
  const hosts = rules.map(({ match: { sni, host = sni, port } }) => {
    if (sni !== undefined && !isOfDomain(host ?? "", sni))
      throw notOffered("network/rules", "must have a host that its sni covers");
    return host === undefined || port === undefined ? host : `${host}:${port}`;
  });
  const named = [...new Set(hosts.flatMap((host) => host ?? []))];
  const own = rules.flatMap(
    ({ name, match: { method, path, scheme }, action: { allow, inject = [] } }, index) =>
      (hosts[index] === undefined && named.length > 0 ? named : [hosts[index]]).map(
        (host): HttpRule => ({
          name,
          action: allow ? "allow" : "deny",
          host,
          scheme,
          path,
          methods: method?.length ? method.map((method) => method.toUpperCase()) : undefined,
          ...(inject.length > 0 && {
            headers: allow
              ? Object.fromEntries(
                  inject.map(({ header, secret, format = "${SECRET}" }) => [
                    header,
                    format.replaceAll("${SECRET}", () => secret),
                  ]),
                )
              : undefined,
            hidden_values: inject.map(({ secret }) => secret),
          }),
        }),
      ),
  );
  return [...own, ...named.map((host): HttpRule => ({ name: "default", action: "deny", host }))];
}

/** CubeSandbox's rules also open their hosts in a closed network. E2B's do not. */
export const listOpenedHosts = ({ rules }: EgressFields): string[] =>
  Array.isArray(rules)
    ? [
        ...new Set(
          rules.flatMap(({ match: { sni, host = sni }, action }) =>
            action.allow && host ? splitHostPort(host).host : [],
          ),
        ),
      ]
    : [];

function toProxy({
  address,
  username,
  password,
  tls,
}: NonNullable<EgressFields["egressProxy"]>): UpstreamProxy {
  const login = username
    ? `${encodeURIComponent(username)}:${encodeURIComponent(password ?? "")}@`
    : "";
  return {
    url: `socks5://${login}${address}`,
    tls: tls?.enabled
      ? { ca: tls.caCert || undefined, server_name: tls.serverName || undefined }
      : undefined,
  };
}

/** Undefined without rules and proxy. @throws AppError invalid_request */
export function toEgressRules({
  rules: given,
  egressProxy,
}: EgressFields): EgressRules | undefined {
  const rules = Array.isArray(given) ? fromCubeRules(given) : fromTransforms(given ?? {});
  if (rules.length === 0 && !egressProxy) return undefined;
  const parsed = egressRulesSchema.safeParse({
    rules,
    proxy: egressProxy ? toProxy(egressProxy) : undefined,
  });
  if (!parsed.success) {
    const names = { rules: "network/rules", proxy: "network/egressProxy" };
    throw renameFields(invalidFields(parsed.error), names);
  }
  // Not their order, because the translation adds denials that may never be reached.
  assertNoProblems(singleRuleProblems(rules, "/network/rules"));
  return parsed.data;
}

export function egressView({ rules = [], proxy }: EgressRules = {}) {
  const transforms = rules.flatMap(({ host, headers }) =>
    host && headers ? [[host, [{ transform: { headers } }]] as const] : [],
  );
  const url = proxy && new URL(proxy.url);
  return {
    rules: transforms.length === 0 ? undefined : Object.fromEntries(transforms),
    egressProxy: url && {
      address: url.host,
      username: decodeURIComponent(url.username) || undefined,
    },
  };
}
