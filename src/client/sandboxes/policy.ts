/**
 * What the owner of `docker-api` or `mcp` allows its sandboxes. The server has the owner's token,
 * so the daemon cannot tell the owner from the server's clients, and the server must refuse.
 */
import { AppError, isAppError } from "../../domain/core.ts";
import {
  type HttpRule,
  type NetworkConfig,
  type SandboxInfo,
  type SecretUse,
  listSecretReferences,
  toSecretVariable,
  type PullRules,
  withoutFields,
} from "../../domain/index.ts";
import type { Client } from "../api/client.ts";
import type { StartRequest } from "./creation.ts";

type Egress = NonNullable<StartRequest["egress"]>;
type Rule = NonNullable<Egress["rules"]>[number];
type Network = NonNullable<StartRequest["network"]>;

export interface SandboxPolicy {
  /** Each sandbox gets these, and may have no others. Absent: none. */
  readonly secrets?: readonly SecretUse[] | undefined;
  readonly rules?: readonly HttpRule[] | undefined;
  /** Everything else is denied. */
  readonly allowOut?: readonly string[] | undefined;
}

/** Reports whether the owner has given an option, and so distrusts the server's clients. */
export const isRestrictive = ({ secrets, rules, allowOut }: SandboxPolicy): boolean =>
  (secrets ?? rules ?? allowOut) !== undefined;

export const allowsSecret = ({ secrets = [] }: SandboxPolicy, name: string): boolean =>
  secrets.some((use) => use.name.toLowerCase() === name.toLowerCase());

export const toPolicyNetwork = ({ allowOut }: SandboxPolicy): NetworkConfig | undefined =>
  allowOut && { allow_internet_access: false, allow_out: [...allowOut] };

/** The API hides the values of a rule's headers, so its name tells which secrets they have. */
export const toPolicyRules = ({ rules }: SandboxPolicy): HttpRule[] | undefined =>
  rules?.map((rule, index) => {
    const secrets = listSecretReferences(rule).join();
    return secrets === "" ? rule : { ...rule, name: `#${index + 1} ${secrets}`.slice(0, 128) };
  });

const toRuleKey = ({ action, methods, scheme, host, path, headers, name }: Rule): string =>
  JSON.stringify([action, methods, scheme, host, path, headers && [name, Object.keys(headers)]]);

/** Further denials only narrow the policy's rules, and so does any rule after them. */
function hasPolicyRules(policy: SandboxPolicy, rules: readonly Rule[] = []): boolean {
  const missing = (toPolicyRules(policy) ?? []).map(toRuleKey);
  for (const rule of rules) {
    if (toRuleKey(rule) === missing[0]) missing.shift();
    else if (rule.action === "allow" && missing.length > 0) return false;
    // The header may have any secret.
    else if (rule.headers !== undefined) return false;
  }
  return missing.length === 0;
}

const hasPolicyNetwork = ({ allowOut }: SandboxPolicy, network: Network = {}): boolean =>
  allowOut === undefined ||
  (network.allow_internet_access === false &&
    (network.allow_out ?? []).every((rule) => allowOut.includes(rule)));

function findSecretExcess(policy: SandboxPolicy, { secrets = [] }: Egress = {}) {
  const other = secrets.find(({ name }) => !allowsSecret(policy, name));
  return other && `has the secret ${other.name}, which this server's --secret does not name`;
}

function findRuleExcess(policy: SandboxPolicy, { rules }: Egress = {}) {
  if (hasPolicyRules(policy, rules)) return undefined;
  return policy.rules === undefined
    ? "has an HTTP rule that may add a secret, and that this server's --http does not name"
    : "has other HTTP rules than this server's --http";
}

type Access = Pick<SandboxInfo, "egress" | "network" | "inherited_network" | "suspended_network">;

/** Says what a sandbox may do beyond the policy, as the rest of a sentence about it. */
export function findPolicyExcess(policy: SandboxPolicy, sandbox: Access): string | undefined {
  // Suspended rules return when the sandbox joins a network with a way out.
  const networks = [
    sandbox.suspended_network ?? sandbox.network,
    ...(sandbox.inherited_network ?? []),
  ];
  return (
    findSecretExcess(policy, sandbox.egress) ??
    findRuleExcess(policy, sandbox.egress) ??
    (networks.some((network) => hasPolicyNetwork(policy, network))
      ? undefined
      : "may reach more than this server's --allow-out")
  );
}

/**
 * For a sandbox that exists: an earlier server, or another one, may have allowed it more.
 * @param subject such as "sandbox web"
 * @throws AppError forbidden
 */
export function assertWithinPolicy(policy: SandboxPolicy, sandbox: Access, subject: string): void {
  const excess = findPolicyExcess(policy, sandbox);
  if (excess !== undefined) throw new AppError("forbidden", `${subject} ${excess}`);
}

/** A snapshot gives its secrets and rules to each sandbox. A template has none. */
async function readSnapshotEgress(client: Client, id: string): Promise<Egress | undefined> {
  if (!id.startsWith("snap-")) return undefined;
  try {
    const { create_request } = await client.call("GET /v1/snapshots/{id}", {
      params: { id },
      query: { include_request: true },
    });
    return create_request?.egress;
  } catch (error) {
    if (isAppError(error, "snapshot_not_found")) return undefined;
    throw error;
  }
}

/** Returns the HTTP rules for a new sandbox's request. Without any, the snapshot's rules apply. */
function chooseSentRules(
  policy: SandboxPolicy,
  requested: Egress | undefined,
  saved: Egress | undefined,
): Egress["rules"] {
  if (requested?.rules !== undefined) return requested.rules;
  // Equal rules are not sent again, because the role use may add only denials to a snapshot's.
  if (saved !== undefined && hasPolicyRules(policy, saved.rules)) return undefined;
  return toPolicyRules(policy);
}

/**
 * Gives a new sandbox the policy's secrets and rules. The request may close the network further,
 * and name the policy's secrets for further variables.
 * @param request names its template or snapshot by id
 * @throws AppError forbidden if the request or its snapshot has more than the policy allows
 */
export async function applyPolicy<Request extends StartRequest>(
  client: Client,
  policy: SandboxPolicy,
  request: Request,
): Promise<Request> {
  const { egress, network, template_id: id } = request;
  const limited = hasPolicyNetwork(policy, network)
    ? request
    : { ...request, network: toPolicyNetwork(policy) };
  const refuse = (subject: string, excess: string | undefined): void => {
    if (excess !== undefined) throw new AppError("forbidden", `${subject} ${excess}`);
  };

  refuse("the new sandbox", findSecretExcess(policy, egress));
  if (egress?.rules !== undefined) refuse("the new sandbox", findRuleExcess(policy, egress));
  const saved = await readSnapshotEgress(client, id);
  const rules = chooseSentRules(policy, egress, saved);
  // The snapshot's other rules stay behind the new rules.
  const sent = new Set(rules?.map(toRuleKey));
  const others = saved?.rules?.filter((rule) => !sent.has(toRuleKey(rule))) ?? [];
  refuse(`snapshot ${id}`, findSecretExcess(policy, saved));
  refuse(`snapshot ${id}`, findRuleExcess(policy, { rules: [...(rules ?? []), ...others] }));

  const uses = [...(policy.secrets ?? []), ...(egress?.secrets ?? [])];
  const secrets = [...new Map(uses.map((use) => [toSecretVariable(use), use])).values()];
  // Without either, the sandbox needs no proxy.
  if (secrets.length === 0 && rules === undefined) return limited;
  return { ...limited, egress: { ...egress, secrets, rules } };
}

/** An image's name could carry data to any host, so a server's policy also binds its pulls. */
export const toPullRules = (policy: SandboxPolicy): PullRules => ({
  allow_out: policy.allowOut?.slice(),
  http: policy.rules?.map((rule) => withoutFields(rule, "name", "headers", "hidden_values")),
});
