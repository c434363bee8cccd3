/** `token`: access tokens for people and programs that reach the API over TCP. */
import { InvalidArgumentError, Option, type Command } from "commander";
import {
  ROLES,
  ROLE_DESCRIPTIONS,
  durationProblem,
  listRevocationWarnings,
  parseDurationMs,
} from "../../domain/core.ts";
import type { AccessTokenView } from "../../domain/index.ts";
import { collect, withJson, type CliContext } from "../kit/context.ts";
import { json, table } from "../kit/table.ts";
import type { Client } from "../../client/api/client.ts";
import type { BodyOf } from "../../client/api/route-types.ts";

/** Keeps `never` as it is, because commander turns an undefined value into an empty text. */
function lifetime(text: string): number | "never" {
  if (text === "never") return text;
  const found = Math.floor((parseDurationMs(text) ?? 0) / 1_000);
  if (found > 0) return found;
  const problem = durationProblem(text, "must be a duration such as 12h or 30d");
  throw new InvalidArgumentError(`${problem}, or never.`);
}

interface CreateFlags {
  readonly json?: boolean;
  readonly role: BodyOf<"POST /v1/tokens">["role"];
  readonly name?: string;
  readonly project?: string;
  readonly template?: string[];
  readonly expires?: number | "never";
  readonly e2b?: boolean;
}

const UNKNOWN_CALLER = { actor: "", role: "" };

const formatExpiry = (token: AccessTokenView): string =>
  token.revoked_at ?? token.expires_at ?? "never";

async function readRevocationWarnings(client: Client, idOrName: string): Promise<string[]> {
  // The revocation itself reports a refusal, and is the request that the audit trail should show.
  const { actor, role } = await client.call("GET /v1/caller").catch(() => UNKNOWN_CALLER);
  if (role !== "admin") return [];
  const tokens = await client.call("GET /v1/tokens");
  const token =
    tokens.items.find(({ token_id }) => token_id === idOrName) ??
    tokens.items.find(({ name, state }) => name === idOrName && state === "active");
  return token === undefined ? [] : listRevocationWarnings(tokens, token, actor);
}

export function registerToken(program: Command, context: CliContext): void {
  const { io } = context;
  const group = program
    .command("token")
    .description("access tokens with roles, for the API on TCP");
  const roles = ROLES.map((role) => `${role}: ${ROLE_DESCRIPTIONS[role]}`).join("; ");
  withJson(group.command("create"))
    .description("create an access token; it is shown only once")
    .addOption(new Option("--role <role>", roles).choices(ROLES).makeOptionMandatory())
    .option("--name <name>", "name in lists and in the audit trail")
    .option("--project <name>", "limit it to what this project owns")
    .option(
      "--template <name>",
      "with --role use: a template that it may run, by id, name or tag, * for any text; repeat for " +
        "more (default: all)",
      collect,
    )
    .option("--expires <duration>", "lifetime such as 12h or 30d (default: never)", lifetime)
    .option("--e2b", "make it in the form that E2B's SDKs accept")
    .action(async (flags: CreateFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const { role, name, project, template: templates, expires, e2b } = flags;
        const ttl_seconds = expires === "never" ? undefined : expires;
        const body = { role, name, project, templates, ttl_seconds, e2b };
        const made = await client.call("POST /v1/tokens", { body });
        if (flags.json === true) return io.out(json(made));
        // Only the token goes to standard output, so that it can be piped.
        const where = made.project === undefined ? "" : ` in the project ${made.project}`;
        io.err(`${made.name} has the role ${made.role}${where}; expires: ${formatExpiry(made)}\n`);
        if (made.note !== undefined) io.err(`note: ${made.note}\n`);
        io.out(`${made.token}\n`);
      }),
    );
  withJson(group.command("list").alias("ls"))
    .description("list access tokens")
    .action(async (flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const list = await client.call("GET /v1/tokens");
        if (flags.json === true) return io.out(json(list));
        const rows = list.items.map((token) => [
          ...[token.token_id, token.name, token.role, (token.templates ?? []).join(",")],
          ...[
            token.state.toUpperCase(),
            formatExpiry(token),
            token.last_used_at ?? "",
            token.created_by,
          ],
          token.project ?? "",
        ]);
        const head = ["TOKEN_ID", "NAME", "ROLE", "TEMPLATES", "STATE", "ENDS_AT"];
        io.out(table([...head, "LAST_USED_AT", "CREATED_BY", "PROJECT"], rows));
        const needed = "requests over TCP need a token, also those that only read";
        if (list.required) io.err(`${needed}\n`);
      }),
    );
  group
    .command("revoke")
    .description("revoke an access token, at every node")
    .argument("<token>", "its name or id, as `token list` shows it")
    .action(async (id: string, _flags: unknown, command: Command) =>
      context.withClient(command, async (client) => {
        // Read before the revocation, which may end the caller's access.
        const warnings = await readRevocationWarnings(client, id);
        await client.call("DELETE /v1/tokens/{id}", { params: { id } });
        for (const warning of warnings) io.err(`warning: ${warning}\n`);
        io.out(`${id} is revoked\n`);
      }),
    );
  group
    .command("reset")
    .description("delete all access tokens; TCP is then as open as before the first one")
    .action(async (_flags: unknown, command: Command) =>
      context.withClient(command, async (client) => {
        await client.call("DELETE /v1/tokens");
        io.out("all access tokens are deleted\n");
      }),
    );
}
