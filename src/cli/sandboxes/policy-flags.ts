/** The options with which the owner of `docker-api` or `mcp` restricts that server's sandboxes. */
import { type Command, InvalidArgumentError, Option } from "commander";
import type { Client } from "../../client/api/client.ts";
import type { SandboxPolicy } from "../../client/sandboxes/policy.ts";
import { parseSecretUse, assertNoProblems, toFieldProblem } from "../../domain/core.ts";
import type { HttpRule } from "../../domain/index.ts";
import { collect } from "../kit/context.ts";
import { httpRuleOption } from "./sandbox-egress.ts";

export interface PolicyFlags {
  readonly secret?: string[];
  /** False with `--no-secrets`. */
  readonly secrets?: boolean;
  readonly http?: HttpRule[];
  readonly allowOut?: string[];
}

export const addPolicyFlags = (command: Command): Command =>
  command
    .option(
      "--secret <name[=variable]>",
      "secret whose placeholder each sandbox gets; clients get no others (repeat)",
      collect,
    )
    .addOption(
      new Option("--no-secrets", "clients get no secret, which is the default").conflicts("secret"),
    )
    .addOption(httpRuleOption())
    .option(
      "--allow-out <rule>",
      "address, network or domain that sandboxes may reach; all else is denied (repeat)",
      collect,
    );

/**
 * Finds mistakes now, since later only the server's clients would see the errors.
 * @throws InvalidArgumentError; AppError invalid_request, secret_not_found
 */
export async function readPolicy(client: Client, flags: PolicyFlags): Promise<SandboxPolicy> {
  const { http: rules, allowOut } = flags;
  const secrets = flags.secrets === false ? [] : flags.secret?.map(parseSecretUse);
  const { egressSchema, listSecretReferences, networkProblems } =
    await import("../../domain/index.ts");
  const issues = egressSchema.safeParse({ secrets, rules }).error?.issues ?? [];
  assertNoProblems([
    ...issues.map(toFieldProblem),
    ...networkProblems({ allow_internet_access: false, allow_out: allowOut }),
  ]);
  const referenced = rules?.flatMap(listSecretReferences) ?? [];
  if (flags.secrets === false && referenced.length > 0)
    throw new InvalidArgumentError(`--no-secrets excludes the secret ${referenced[0]} in --http.`);
  for (const name of [...(secrets ?? []).map((use) => use.name), ...referenced])
    await client.call("GET /v1/secrets/{name}", { params: { name } });
  return { secrets, rules, allowOut };
}
