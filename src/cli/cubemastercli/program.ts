/**
 * The command line of CubeSandbox's `cubemastercli`, for scripts that were written for it. It is
 * used when this program is invoked under that name.
 */
import { Command, CommanderError, InvalidArgumentError } from "commander";
import { isAppError } from "../../domain/core.ts";
import { createContext } from "../kit/context.ts";
import { Interrupted } from "../../client/api/job-follow.ts";
import { formatError, unexpectedText } from "../kit/error-text.ts";
import type { CliIo } from "../../client/api/io.ts";
import { registerBuildCommands, registerJobCommands } from "./jobs.ts";
import { registerMaking } from "./creation.ts";
import { cubeOutput } from "./output.ts";
import { chooseServer } from "./server.ts";
import type { CubeShell } from "./shell.ts";
import { registerSnapshots } from "./snapshots.ts";
import { registerTemplates } from "./templates.ts";
import { CUBE_NAME, translateCubeArgs, takeAddress } from "./arguments.ts";
import { type TypedCommand, describeFieldErrors } from "../kit/field-errors.ts";
import { toLines } from "../../client/api/plain-text.ts";

const EXIT_FAILED = 1;
const EXIT_UNKNOWN = 3;
const EXIT_INTERRUPTED = 130;

const ABOUT = `
Before the command:
  -a, --address <list>  nodes, as ip1,ip2,ip3 (default: this host's daemon)
  -p, --port <port>     their port (default: 7330)

This is templatecenter under the name of CubeSandbox's tool. Its other commands: templatecenter --help
`;

export function createCubeProgram(io: CliIo, version: string): Command {
  const program = new Command(CUBE_NAME)
    .description("commands of CubeSandbox's cubemastercli, for scripts that use them")
    .option("--data-dir <dir>", "data directory of the local daemon")
    .option("--server <url>", "address of a node, also with https")
    .option("--token <token>", "bearer token for the node")
    .option("--token-file <file>", "read the bearer token from a file")
    .addHelpText("after", ABOUT)
    .configureOutput({
      writeOut: (text) => io.out(toLines(text)),
      writeErr: (text) => io.err(toLines(text)),
    })
    .exitOverride();
  const shell: CubeShell = { context: createContext(io), output: cubeOutput(io) };
  const templates = program.command("template").alias("tpl").description("manage templates");
  registerMaking(templates, shell);
  registerJobCommands(templates, shell);
  registerBuildCommands(templates, shell);
  registerTemplates(templates, shell);
  registerSnapshots(program, shell);
  program
    .command("version")
    .description("print the version")
    .action(() => io.out(`${CUBE_NAME} of templatecenter ${version}\n`));
  const inherit = (command: Command): void => {
    for (const child of command.commands) {
      child.copyInheritedSettings(command);
      inherit(child);
    }
  };
  inherit(program);
  return program;
}

/** The group `cubebox` had all other commands, too. */
const withoutGroup = (args: readonly string[]): readonly string[] =>
  args[0] === "cubebox" && args.length > 1 ? args.slice(1) : args;

/**
 * Runs one command line, given without the executable's name.
 * @returns 0; 1 for every failure, also for wrong usage; 3 for an unknown command; 130 after Ctrl-C
 */
export async function runCubeCli(
  argv: readonly string[],
  io: CliIo,
  version: string,
): Promise<number> {
  let typed: TypedCommand | undefined;
  try {
    const { addressed, args } = takeAddress(argv);
    const server = await chooseServer(addressed);
    const program = createCubeProgram(io, version);
    program.hook("preAction", (_program, command) => void (typed = { command, argv, io }));
    const own = server === undefined ? [] : ["--server", server];
    if (args.length === 0) {
      program.outputHelp();
      return 0;
    }
    await program.parseAsync([...own, ...translateCubeArgs(withoutGroup(args))], {
      from: "user",
    });
    return 0;
  } catch (error) {
    return report(error, io, typed);
  }
}

function report(error: unknown, io: CliIo, typed: TypedCommand | undefined): number {
  // Commander prints only the errors that it throws itself, not those that an action throws.
  if (error instanceof CommanderError && !(error instanceof InvalidArgumentError)) {
    if (error.exitCode === 0) return 0;
    if (error.code !== "commander.unknownCommand") return EXIT_FAILED;
    io.err("hint: sandboxes and nodes have commands of their own: templatecenter --help\n");
    return EXIT_UNKNOWN;
  }
  if (error instanceof Interrupted || io.interrupted.aborted) {
    if (error instanceof Interrupted) io.err(["\n", `${error.message}\n`]);
    return EXIT_INTERRUPTED;
  }
  const text = isAppError(error)
    ? error.code === "daemon_unreachable"
      ? error.message
      : formatError(error)
    : unexpectedText(error);
  const lines = isAppError(error) ? describeFieldErrors(error, text, typed) : [text];
  io.err(`${CUBE_NAME} run fail: ${lines.join("; ")}\n`);
  return EXIT_FAILED;
}
