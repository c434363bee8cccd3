/** The commands that users of docker type first. Each covers the whole cluster. */
import type { Command } from "commander";
import type { SandboxPage } from "../../../domain/index.ts";
import { withJson, type CliContext, type CommandTable } from "../kit/context.ts";
import { addListFlags, type ListFlags } from "../lists/list-flags.ts";
import { registerCopy } from "../sandboxes/sandbox-copy.ts";
import { registerExec, registerLogs } from "../sandboxes/sandbox-exec.ts";
import {
  registerDockerRemove,
  registerDockerStart,
  registerStop,
} from "../sandboxes/sandbox-stop.ts";
import { printSandboxes, registerRun, SANDBOX_FILTERS } from "../sandboxes/sandbox.ts";
import { registerBuild } from "../templates/template-build.ts";
import { registerTemplateDelete, registerTemplateList } from "../templates/template.ts";

export const DOCKER_COMMANDS: CommandTable = [
  [["run"], (program, context) => registerRun(program, context, { takesImages: true })],
  [["ps"], registerPs],
  [["exec"], registerExec],
  [["logs"], registerLogs],
  [["cp"], registerCopy],
  [["stop"], registerStop],
  [["start"], registerDockerStart],
  [["rm"], registerDockerRemove],
  [["build"], registerBuild],
  [["images"], (program, context) => registerTemplateList(program.command("images"), context)],
  [["rmi"], (program, context) => registerTemplateDelete(program.command("rmi"), context)],
  [["inspect"], registerInspect],
  [["version"], registerVersion],
];

function registerInspect(program: Command, context: CliContext): void {
  program
    .command("inspect")
    .description("print sandboxes, templates, snapshots, volumes or jobs as JSON")
    .argument("<objects...>", "ids or names")
    .option(
      "-f, --format <format>",
      "json (one object a line), or a template such as '{{.status}}'",
    )
    .action(async (texts: string[], flags: { format?: string }, command: Command) => {
      const { inspect } = await import("./inspect.ts");
      await context.withClient(command, (client) => inspect(context.io, client, texts, flags));
    });
}

function registerVersion(program: Command, context: CliContext): void {
  withJson(program.command("version"))
    .description("show the versions of this program and of every node")
    .action(async (flags: { json?: boolean }, command: Command) => {
      const { printVersions } = await import("./version.ts");
      await context.withClient(command, (client) =>
        printVersions(context.io, client, program.version() ?? "", flags),
      );
    });
}

function registerPs(program: Command, context: CliContext): void {
  addListFlags(withJson(program.command("ps")), SANDBOX_FILTERS)
    .description("list the sandboxes of all nodes")
    .option("-a, --all", "also stopped ones; --filter status=deleted shows those of the last day")
    .action((flags: ListFlags & { all?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const has = (pattern: RegExp) => flags.filter?.some((text) => pattern.test(text)) === true;
        const query = { cluster: true, all: has(/^status=deleted$/i) || undefined };
        const page = (await client.json("/v1/sandboxes", { query })) as SandboxPage;
        const showsStopped = flags.all === true || has(/^(status|exited)=/);
        const items = page.items.filter(({ status }) => showsStopped || status !== "STOPPED");
        await printSandboxes(context.io, client, { ...page, items }, flags);
      }),
    );
}
