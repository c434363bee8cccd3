/** `secret`: keys that sandboxes use without seeing them. */
import type { Command } from "commander";
import type { Client } from "../../client/api/client.ts";
import { AppError, formatHttpRule, parseSecretRule, qualifiedName } from "../../domain/core.ts";
import type { HttpRule, SecretInfo, SecretUsers } from "../../domain/index.ts";
import { readTextFile } from "../../system/text-file.ts";
import { collect, withJson, type CliContext } from "../kit/context.ts";
import type { CliIo } from "../../client/api/io.ts";
import { json, lines, table } from "../kit/table.ts";
import { type ListFlags, addListFlags } from "../lists/list-flags.ts";
import { readRuleFlag, reportRemoved } from "./sandbox-egress.ts";
import { setFieldSources } from "../kit/field-sources.ts";
import type { Output } from "../../client/api/plain-text.ts";

const EXAMPLES = `
Examples:
  templatecenter secret create GITHUB_TOKEN --host github.com --host api.github.com < token.txt
  templatecenter secret update GITHUB_TOKEN --http 'deny POST github.com/*/git-receive-pack'
  templatecenter run -it --secret GITHUB_TOKEN python:3.13 bash
`;

const INPUT_NOTICE_MS = 2_000;

interface ValueFlags {
  host?: string[];
  http?: HttpRule[];
  clearHttp?: true;
  file?: string;
  json?: true;
}

/** For a user who has put the value on the command line. */
export const secretValueHint = (verb: string): string =>
  "give the value on standard input or with --file, because other users can see arguments: " +
  `templatecenter secret ${verb} NAME${verb === "create" ? " --host HOST" : ""} < FILE`;

/** `NAME=VALUE` must not reach the daemon, whose errors and audit log would repeat the value. */
function refuseValueInName(name: string, verb: string): void {
  if (!name.includes("=")) return;
  const meta = { hint: secretValueHint(verb) };
  throw new AppError("invalid_request", "the argument <name> must not contain =", { meta });
}

/** Never from an argument, which other users and the shell's history would see. */
async function readValue(io: CliIo, { file = "-" }: ValueFlags): Promise<string> {
  if (file !== "-") return (await readTextFile(file, "--file")).trim();
  if (io.terminal !== undefined) io.err("Type the value, then Enter and Ctrl-D:\n");
  return (await io.readStdin()).trim();
}

/** Undefined for a terminal or an empty input. A script may leave its input open by mistake. */
async function readOptionalValue(io: CliIo): Promise<string | undefined> {
  if (io.terminal !== undefined) return undefined;
  const notice = io.clock.after(INPUT_NOTICE_MS, () =>
    io.err("waiting for a value on standard input; with </dev/null the value stays\n"),
  );
  return (await readValue(io, {}).finally(() => notice.cancel())) || undefined;
}

const ruleFlag = (text: string, earlier: HttpRule[] = []): HttpRule[] => [
  ...earlier,
  readRuleFlag(() => parseSecretRule(text, earlier)),
];

/** Names the fields that may have come without a flag. */
function nameSource([field]: readonly string[], { file = "-", http }: ValueFlags) {
  if (field === "value") return `the value ${file === "-" ? "on standard input" : "in --file"}`;
  return field === "rules" && http === undefined ? "the secret's rule" : undefined;
}

async function createSecret(io: CliIo, client: Client, name: string, flags: ValueFlags) {
  const body = {
    name,
    value: await readValue(io, flags),
    hosts: flags.host ?? [],
    rules: flags.http,
  };
  return client.call("POST /v1/secrets", { body });
}

async function updateSecret(io: CliIo, client: Client, name: string, flags: ValueFlags) {
  const params = { name };
  const rules = flags.http ?? (flags.clearHttp && []);
  const mayKeepValue = rules !== undefined && (flags.host ?? flags.file) === undefined;
  const value = await (mayKeepValue ? readOptionalValue(io) : readValue(io, flags));
  const before = rules && (await client.call("GET /v1/secrets/{name}", { params }));
  const body = { value, hosts: flags.host, rules, replace_rules: flags.clearHttp };
  const secret = await client.call("PUT /v1/secrets/{name}", { params, body });
  const kept = new Set(secret.rules?.map(formatHttpRule));
  reportRemoved(io, { rules: before?.rules?.filter((rule) => !kept.has(formatHttpRule(rule))) });
  return secret;
}

const secretText = (secret: SecretInfo, { items }: SecretUsers): Output => [
  lines([
    ["name", qualifiedName(secret.project, secret.name)],
    ["hosts", secret.hosts.join(", ")],
    ["http_rules", secret.rules?.map(formatHttpRule).join("; ")],
    ["version", secret.version],
    ["created_at", secret.created_at],
    ["updated_at", secret.updated_at],
    ["sandboxes", items.length],
  ]),
  items.length === 0
    ? ""
    : [
        "\n",
        table(
          ["SANDBOX_ID", "NAME", "NODE", "STATUS", "USED_IN"],
          items.map(({ sandbox_id, name = "", node_id, status, variables, in_header }) => [
            ...[sandbox_id, name, node_id, status],
            [
              ...variables.map((variable) => `$${variable}`),
              ...(in_header ? ["header"] : []),
            ].join(),
          ]),
        ),
      ],
];

const secretTable = (items: readonly SecretInfo[]): Output =>
  table(
    ["NAME", "HOSTS", "VERSION", "UPDATED_AT"],
    items.map((secret) => [
      qualifiedName(secret.project, secret.name),
      secret.hosts.join(),
      String(secret.version),
      secret.updated_at,
    ]),
  );

export function registerSecrets(program: Command, context: CliContext): void {
  const { io } = context;
  const group = program
    .command("secret")
    .description("keys that sandboxes use without seeing them")
    .addHelpText("before", EXAMPLES);
  const addSetter = (verb: "create" | "update") =>
    withJson(group.command(verb))
      .argument("<name>")
      .option("--file <path>", "file with the value (default: standard input)")
      .option(
        "--http <rule>",
        "'allow|deny [METHODS] HOST[/PATH]' for the requests that get the value; the first match decides (repeat)",
        ruleFlag,
      )
      .action((name: string, flags: ValueFlags, command: Command) =>
        context.withClient(command, async (client) => {
          refuseValueInName(name, verb);
          const send = verb === "create" ? createSecret : updateSecret;
          setFieldSources(io, { nameSource: (path) => nameSource(path, flags) });
          const secret = await send(io, client, name, flags);
          io.out(flags.json ? json(secret) : `${name}\n`);
        }),
      );
  addSetter("create")
    .description("create a secret, and print its name")
    .requiredOption(
      "--host <host>",
      "host that gets the value: NAME[:PORT] or *.DOMAIN (repeat)",
      collect,
    );
  addSetter("update")
    .summary("set a new value, hosts or rules, also for running sandboxes")
    .description(
      "set a new value, hosts or rules, also for running sandboxes; --http alone needs no value",
    )
    .option("--host <host>", "replaces its hosts (repeat)", collect)
    .option("--clear-http", "first remove its rules");
  withJson(group.command("info"))
    .description("show a secret's hosts and rules, and the sandboxes that use it")
    .argument("<name>")
    .action((name: string, flags: { json?: true }, command: Command) =>
      context.withClient(command, async (client) => {
        const secret = await client.call("GET /v1/secrets/{name}", { params: { name } });
        const users = await client.call("GET /v1/secrets/{name}/sandboxes", { params: { name } });
        const { items: sandboxes, unanswered } = users;
        for (const { node_id, reason } of unanswered ?? [])
          io.err(`the sandboxes of node ${node_id} may be missing: ${reason}\n`);
        io.out(flags.json ? json({ ...secret, sandboxes, unanswered }) : secretText(secret, users));
      }),
    );
  addListFlags(withJson(group.command("list").alias("ls")), "name")
    .description("list the secrets, without their values")
    .action((flags: ListFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const { printList, SECRET_VIEW } = await import("../lists/views.ts");
        printList(io, SECRET_VIEW, await client.call("GET /v1/secrets"), flags, secretTable);
      }),
    );
  group
    .command("delete")
    .alias("rm")
    .description("delete secrets, also for the sandboxes that use them")
    .argument("<names...>")
    .action((names: string[], _flags: object, command: Command) =>
      context.withClient(command, async (client) => {
        for (const name of names) {
          await client.call("DELETE /v1/secrets/{name}", { params: { name } });
          io.out(`secret deleted: ${name}\n`);
        }
      }),
    );
}
