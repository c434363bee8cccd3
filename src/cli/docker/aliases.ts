/** The commands that users of docker type first. Each covers the whole cluster. */
import { InvalidArgumentError, Option, type Command } from "commander";
import { collect, withJson, type CliContext, type CommandTable } from "../kit/context.ts";
import { platformOption } from "../kit/shared-flags.ts";
import { addListFlags, type ListFlags } from "../lists/list-flags.ts";
import { addPullFlags, IMAGE_FORMS } from "../sandboxes/run-flags.ts";
import type { PullFlags } from "../pull/pull-many.ts";
import { registerCopy } from "../sandboxes/sandbox-copy.ts";
import { registerExec, registerLogs } from "../sandboxes/sandbox-exec.ts";
import {
  registerDockerRemove,
  registerDockerStart,
  registerKill,
  registerRestart,
  registerStop,
} from "../sandboxes/sandbox-stop.ts";
import { printSandboxes, registerRun, SANDBOX_FILTERS } from "../sandboxes/sandbox.ts";
import { registerBuild } from "../templates/template-build.ts";
import { registerTemplateDelete, registerTemplateList } from "../templates/template.ts";

export const DOCKER_COMMANDS: CommandTable = [
  [["run"], (program, context) => registerRun(program, context, { takesImages: true })],
  [
    ["create"],
    (program, context) => registerRun(program, context, { takesImages: true, onlyCreates: true }),
  ],
  [["ps"], registerPs],
  [["exec"], registerExec],
  [["attach"], registerAttach],
  [["logs"], registerLogs],
  [["cp"], registerCopy],
  [["stop"], registerStop],
  [["kill"], registerKill],
  [["start"], registerDockerStart],
  [["restart"], registerRestart],
  [["wait"], registerWait],
  [["rm"], registerDockerRemove],
  [["build"], registerBuild],
  [["pull"], registerPull],
  [["images"], (program, context) => registerTemplateList(program.command("images"), context)],
  [["rmi"], (program, context) => registerTemplateDelete(program.command("rmi"), context)],
  [["inspect"], registerInspect],
  [["version"], registerVersion],
];

function registerAttach(program: Command, context: CliContext): void {
  program
    .command("attach")
    .description("connect to the command of run -d; on a terminal, Ctrl-P Ctrl-Q leaves it running")
    .argument("<sandbox>", "sandbox id or name")
    .option("--no-stdin", "send no input")
    .action(async (id: string, flags: { stdin: boolean }, command: Command) => {
      const { attach } = await import("./attach.ts");
      await context.withClient(command, (client) => attach(context.io, client, id, flags));
    });
}

function registerWait(program: Command, context: CliContext): void {
  program
    .command("wait")
    .description("wait until sandboxes stop, and print their exit codes")
    .argument("<sandboxes...>", "sandbox ids or names")
    .action(async (ids: string[], _flags: object, command: Command) => {
      const { printExitCodes } = await import("./wait.ts");
      await context.withClient(command, (client) => printExitCodes(context.io, client, ids));
    });
}

function parallelFlag(text: string): number {
  if (/^\d+$/.test(text) && Number(text) >= 1 && Number(text) <= 1_000) return Number(text);
  throw new InvalidArgumentError("must be a whole number from 1 to 1000.");
}

function registerPull(program: Command, context: CliContext): void {
  addPullFlags(program.command("pull"))
    .addOption(platformOption("of the image (default: those of the nodes)"))
    .description("convert images for run, and print the ids of their templates")
    .argument("[images...]", IMAGE_FORMS)
    .option(
      "-f, --file <file>",
      "with an image in each line; - is standard input (repeat)",
      collect,
    )
    .addOption(
      new Option(
        "--pull <when>",
        "when to look for a newer version (default: always for one image and for local images, else missing)",
      ).choices(["missing", "always"]),
    )
    .option("--parallel <n>", "images in progress at once (default: 8 for each node)", parallelFlag)
    .option("--failed-file <file>", "write the images that are not ready to this file, for --file")
    .option("-q, --quiet", "print no progress, and only the ids")
    .option("--json", "print the result of each image as JSON")
    .action(async (images: string[], flags: PullFlags, command: Command) => {
      const { io } = context;
      const [image, ...others] = images;
      const { file, json, failedFile, pull = "always" } = flags;
      if (image === undefined && file === undefined)
        command.error("error: missing required argument 'image', or --file");
      if (image === undefined || others.length > 0 || (file ?? json ?? failedFile) !== undefined) {
        const { pullMany } = await import("../pull/pull-many.ts");
        return context.withClient(command, (client) => pullMany(io, client, images, flags));
      }
      const { prepareImage } = await import("../../client/sandboxes/run-target.ts");
      const { template_id } = await context.withClient(command, (client) =>
        prepareImage(io, client, image, { flags: { ...flags, pull } }),
      );
      io.out(`${template_id}\n`);
    });
}

/** `inspect`, or with `onlyImages` the command `image inspect`. */
export function registerInspect(
  program: Command,
  context: CliContext,
  { onlyImages = false } = {},
): void {
  program
    .command("inspect")
    .description(
      onlyImages
        ? "print the templates of images as JSON; needs a daemon"
        : "print sandboxes, templates, snapshots, volumes or jobs as JSON",
    )
    .argument("<objects...>", "ids, names or images")
    .option(
      "-f, --format <format>",
      "json (one object a line), or a template such as '{{.status}}'",
    )
    .action(async (texts: string[], flags: { format?: string }, command: Command) => {
      const { inspect } = await import("./inspect.ts");
      await context.withClient(command, (client) =>
        inspect(context.io, client, texts, { ...flags, onlyImages }),
      );
    });
}

function registerVersion(program: Command, context: CliContext): void {
  withJson(program.command("version"))
    .description("show the versions of this program and of every node")
    .addOption(
      new Option(
        "-f, --format <format>",
        "json, or a template such as '{{.Server.Version}}'",
      ).conflicts("json"),
    )
    .action(async (flags: { json?: boolean; format?: string }, command: Command) => {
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
        const page = await client.call("GET /v1/sandboxes", { query });
        const showsStopped = flags.all === true || has(/^(status|exited)=/);
        const items = page.items.filter(({ status }) => showsStopped || status !== "STOPPED");
        await printSandboxes(context.io, client, { ...page, items }, flags);
      }),
    );
}
