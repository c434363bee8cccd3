/** The command line: command groups, global options, and how errors are reported. */
import { Command, CommanderError, InvalidArgumentError, type Option } from "commander";
import { ERRORS, isAppError, shellWord, type AppError } from "../domain/core.ts";
import { chooseServer } from "./cubemastercli/server.ts";
import { CUBE_NAME, translateCubeArgs, takeAddress } from "./cubemastercli/arguments.ts";
import { findCommandName, registerCommands } from "./program/commands.ts";
import {
  type TypedCommand,
  describeFieldErrors,
  respellOptions,
  rewordParserError,
} from "./kit/field-errors.ts";
import { groupHelp } from "./program/help-groups.ts";
import { findChild } from "./kit/command-tree.ts";
import { groupOptions } from "./program/option-groups.ts";
import { keepNamedOptions } from "./program/named-options.ts";
import { COMPLETE } from "./kit/completion.ts";
import { createContext } from "./kit/context.ts";
import { Interrupted } from "../client/api/job-follow.ts";
import { formatError, unexpectedText } from "./kit/error-text.ts";
import { addExamples } from "./kit/examples.ts";
import { expandIdArguments, expandImageArguments } from "./kit/object-arguments.ts";
import { separateArguments } from "./kit/separate-arguments.ts";
import { ExitCode, type CliIo } from "../client/api/io.ts";
import { requireLinuxForHostCommands } from "./host/linux-only.ts";
import { toLines } from "../client/api/plain-text.ts";

const EXIT_FAILED = 1;
const EXIT_USAGE = 2;
/** As with docker: `run` itself has failed. 126 and 127 are for a command that cannot be run. */
const EXIT_RUN_FAILED = 125;
const EXIT_INTERRUPTED = 130;

/** Commander's errors that `explainMistake` words instead. */
const MISTAKE = /^error: (unknown command|unknown option|too many arguments)/;

const EXAMPLES = `
Examples:
  templatecenter daemon --detach               start the service in the background
  templatecenter run --rm -it debian:13        open a shell in an image
  templatecenter build . --name web            make a template from a Dockerfile
  templatecenter run --name shop web           start a sandbox from the template's snapshot
  templatecenter ps                            list the sandboxes of all nodes
  templatecenter fork shop                     start a copy of a sandbox, with its memory
  templatecenter snapshot create shop          save its state, to roll back to later
  templatecenter cluster token                 create a cluster, or let another node join it
  templatecenter --server http://10.0.0.5:7330 --token-file token tpl list
`;

export interface CliOptions {
  readonly version: string;
  /** Name by which the program was called, if it is not its own. */
  readonly calledAs?: string;
  /**
   * Adds commands that need no daemon. `--data-dir` is an option of the program: read it with
   * `command.optsWithGlobals()`.
   * @param only if given, commands of other names may be left out
   */
  readonly extraCommands?: (program: Command, only?: string) => void;
}

/**
 * Runs one command line, given without the executable's name.
 * @returns the exit code: that of the error, 2 for wrong usage, 130 after Ctrl-C
 */
export async function runCli(
  argv: readonly string[],
  io: CliIo,
  options: CliOptions,
): Promise<number> {
  if (options.calledAs === CUBE_NAME) {
    const { runCubeCli } = await import("./cubemastercli/program.ts");
    return await runCubeCli(argv, io, options.version);
  }
  const needsAll = argv[0] === COMPLETE || argv[0] === "help";
  const program = createProgram(io, options, needsAll ? undefined : argv);
  let isRun = false;
  let typed: TypedCommand | undefined;
  program.hook("preAction", (_program, command) => void (typed = { command, argv, io }));
  try {
    if (argv.length === 0) {
      program.outputHelp();
      return EXIT_USAGE;
    }
    if (argv[0] === COMPLETE) {
      const { complete } = await import("./kit/complete.ts");
      io.out(await complete(program, argv.slice(1), io));
      return 0;
    }
    const { addressed, args } = takeAddress(argv);
    const server = await chooseServer(addressed);
    const own = server === undefined ? [] : ["--server", server];
    const separated = separateArguments(program, translateCubeArgs(args));
    ({ isRun } = separated);
    await program.parseAsync([...own, ...separated.args], { from: "user" });
    return 0;
  } catch (error) {
    if (error instanceof CommanderError && MISTAKE.test(error.message)) {
      const { explainMistake } = await import("./mistakes/explain.ts");
      io.err(explainMistake(error, program, () => createProgram(io, options)));
    }
    const code = report(error, io, typed);
    const isOwn = isRun && !(error instanceof ExitCode) && code > 0 && code < EXIT_RUN_FAILED;
    return isOwn ? EXIT_RUN_FAILED : code;
  }
}

/** Leaves out the commands that `argv` can't reach; without `argv` the program has all. */
function createProgram(io: CliIo, options: CliOptions, argv?: readonly string[]): Command {
  const program = new Command("templatecenter");
  program
    .description("run OCI images as micro-VM sandboxes on many hosts, without a central server")
    .version(options.version)
    .option("--data-dir <dir>", "data directory of the local daemon")
    .option("--server <url>", "use the daemon at this address instead of the local socket")
    .option("--token <token>", "bearer token for --server")
    .option("--token-file <file>", "read the bearer token from a file")
    .addHelpText("before", EXAMPLES)
    .configureOutput({
      writeOut: (text) => io.out(toLines(text)),
      writeErr: (text) => io.err(toLines(text)),
      outputError: (text) => {
        if (!MISTAKE.test(text)) io.err(rewordParserError(text, argv ?? []));
      },
      getOutHelpWidth: () => io.columns || 100,
      getErrHelpWidth: () => io.columns || 100,
    })
    .exitOverride();
  const context = createContext(io);
  const name = findCommandName(program, argv ?? []);
  if (argv !== undefined) keepNamedOptions(program, argv);
  registerCommands(program, context, name);
  options.extraCommands?.(program, name);
  // After an unknown name, `--help` lists all commands.
  if (name !== undefined && !findChild(program, name)) return createProgram(io, options);
  addExamples(program);
  inheritSettings(program);
  groupHelp(program);
  groupOptions(program);
  requireLinuxForHostCommands(program);
  requireOptionsLast(program);
  expandIdArguments(program, context);
  expandImageArguments(program, context);
  return program;
}

/**
 * Reports an unknown option before a missing one, because it may be the missing one, mistyped.
 * Commander does it the other way round.
 */
function requireOptionsLast(program: Command): void {
  const required = new Map<Command, readonly Option[]>();
  const take = (command: Command): void => {
    required.set(
      command,
      command.options.filter(({ mandatory }) => mandatory),
    );
    for (const option of command.options) option.mandatory = false;
    command.commands.forEach(take);
  };
  take(program);
  program.hook("preAction", (_program, command) => {
    const missing = required
      .get(command)
      ?.find((option) => command.getOptionValue(option.attributeName()) === undefined);
    if (missing === undefined) return;
    command.error(`error: required option '${missing.flags}' not specified`);
  });
}

/** Commander copies output and exitOverride only into subcommands that it creates itself. */
function inheritSettings(command: Command): void {
  for (const child of command.commands) {
    child.copyInheritedSettings(command);
    inheritSettings(child);
  }
}

function report(error: unknown, io: CliIo, typed: TypedCommand | undefined): number {
  if (error instanceof ExitCode) return error.code;
  // Commander prints only the errors that it throws itself, not those that an action throws.
  if (error instanceof InvalidArgumentError)
    io.err(`error: ${respellOptions(error.message, typed)}\n`);
  if (error instanceof CommanderError) return error.exitCode === 0 ? 0 : EXIT_USAGE;
  if (error instanceof Interrupted) {
    io.err(["\n", `${error.message}\n`]);
    return EXIT_INTERRUPTED;
  }
  if (!isAppError(error)) {
    if (io.interrupted.aborted) return EXIT_INTERRUPTED;
    io.err(`error: ${unexpectedText(error)}\n`);
    return EXIT_FAILED;
  }
  const { meta } = error;
  // An error returned by the daemon has no cause; a local one names what the system reported.
  const text = error.code === "daemon_unreachable" ? error.message : formatError(error);
  const problems = Array.isArray(meta["problems"]) ? meta["problems"].map(String) : [];
  const lines = problems.length > 1 ? problems : describeFieldErrors(error, text, typed);
  for (const line of lines) io.err(`error: ${line}\n`);
  // The daemon's hint about a missing token names an HTTP header.
  const given = error.code === "unauthorized" ? undefined : meta["hint"];
  const hint = typeof given === "string" ? given : findHint(error);
  if (hint !== undefined) io.err(`hint: ${hint}\n`);
  if (error.code === "internal" && typeof meta["request_id"] === "string") {
    io.err(`request id: ${meta["request_id"]}\n`);
  }
  return ERRORS[error.code].exit;
}

/** The fields of an error that replace the placeholders of its hint. */
const HINT_FIELDS: Partial<Record<string, readonly [placeholder: string, field: string]>> = {
  sandbox_unavailable: ["SANDBOX", "sandbox_id"],
  template_protected: ["TEMPLATE", "template_id"],
  template_has_no_ready_replica: ["TEMPLATE", "template_id"],
  tag_moved: ["TAG", "tag"],
  tag_has_no_history: ["TAG", "tag"],
};

function findHint({ code, meta }: AppError): string | undefined {
  const [placeholder = "", field = ""] = HINT_FIELDS[code] ?? [];
  const value = meta[field];
  if (typeof value !== "string") return HINTS[code];
  return HINTS[code]?.replace(placeholder, () => shellWord(value));
}

/** The next step, for errors whose message alone does not give it. */
const HINTS: Partial<Record<string, string>> = {
  template_not_found: "list them: templatecenter tpl list",
  job_not_found: "list them: templatecenter job list",
  sandbox_not_found: "list them: templatecenter sandbox list --cluster",
  sandbox_unavailable: "see the reason: templatecenter sandbox info SANDBOX",
  snapshot_not_found: "list them: templatecenter snapshot list",
  artifact_not_found: "list them: templatecenter artifact list",
  registry_unauthorized:
    "log in with docker login or podman login, or pass --registry-username and " +
    "--registry-password-file",
  unauthorized:
    "pass --token-file FILE or set TEMPLATECENTER_TOKEN, or leave --server out to use the local socket",
  no_template_nodes: "see which nodes are down or drained: templatecenter cluster status",
  no_quorum: "see which nodes are missing: templatecenter cluster status",
  not_clustered: "create a cluster first: templatecenter cluster token",
  already_clustered: "leave it first: templatecenter cluster leave",
  node_has_templates: "join with --discard to delete them",
  project_not_found: "list them: templatecenter project list",
  access_token_not_found: "list them: templatecenter token list",
  access_token_name_taken: "choose another --name, or revoke that token: token revoke NAME",
  webhook_not_found: "list them: templatecenter webhook list",
  webhook_name_taken: "choose another name, or change it: templatecenter webhook update NAME",
  join_token_expired: "create a new one: templatecenter cluster token",
  join_token_used: "create a new one: templatecenter cluster token",
  join_token_revoked: "create a new one: templatecenter cluster token",
  node_name_taken: "choose another with --node-id, or remove the other: cluster remove NODE",
  clock_skew: "synchronize both clocks with NTP, then try again",
  not_a_member: "see the members and their addresses: templatecenter cluster status",
  node_removed: "let it leave on its own side too: templatecenter cluster leave",
  template_in_use: "delete its sandboxes first: templatecenter sandbox list --cluster",
  template_protected: "remove the protection first: templatecenter tpl unprotect TEMPLATE",
  tag_not_found: "list them: templatecenter tag list",
  tag_moved: "see where it points: templatecenter tag info TAG",
  tag_has_no_history: "choose a template yourself: templatecenter tag promote TAG TEMPLATE",
  name_taken: "move a name from one template to another: templatecenter tag promote NAME TEMPLATE",
  template_stale_needs_redo: "see which versions differ: templatecenter compat matrix",
  template_has_no_ready_replica: "see why: templatecenter tpl info TEMPLATE",
};
