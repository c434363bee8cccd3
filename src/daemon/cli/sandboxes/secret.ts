/** `secret`: keys that sandboxes use without seeing them. */
import type { Command } from "commander";
import { qualifiedName } from "../../../domain/core.ts";
import type { SecretInfo } from "../../../domain/index.ts";
import { readTextFile } from "../../../system/text-file.ts";
import { collect, withJson, type CliContext } from "../kit/context.ts";
import type { CliIo } from "../../../client/api/io.ts";
import { json, table } from "../kit/table.ts";
import { type ListFlags, addListFlags } from "../lists/list-flags.ts";

const EXAMPLES = `
Examples:
  templatecenter secret create GITHUB_TOKEN --host github.com --host api.github.com < token.txt
  templatecenter run -it --secret GITHUB_TOKEN python:3.13 bash
`;

interface ValueFlags {
  host?: string[];
  file?: string;
  json?: true;
}

/** Never from an argument, which other users and the shell's history would see. */
async function readValue(io: CliIo, { file = "-" }: ValueFlags): Promise<string> {
  if (file !== "-") return (await readTextFile(file, "--file")).trim();
  if (io.terminal !== undefined) io.err("Type the value, then Enter and Ctrl-D:\n");
  return (await io.readStdin()).trim();
}

const secretTable = (items: readonly SecretInfo[]): string =>
  table(
    ["NAME", "HOSTS", "VERSION", "UPDATED_AT"],
    items.map((one) => [
      qualifiedName(one.project, one.name),
      one.hosts.join(),
      String(one.version),
      one.updated_at,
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
      .action((name: string, flags: ValueFlags, command: Command) =>
        context.withClient(command, async (client) => {
          const body = { value: await readValue(io, flags), hosts: flags.host };
          const secret = await (verb === "create"
            ? client.call("POST /v1/secrets", { body: { name, ...body, hosts: flags.host ?? [] } })
            : client.call("PUT /v1/secrets/{name}", { params: { name }, body }));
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
    .description("set a new value, also for running sandboxes")
    .option("--host <host>", "replaces its hosts (repeat)", collect);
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
