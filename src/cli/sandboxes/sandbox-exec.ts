/** `exec` and `logs`: commands in sandboxes, with the conventions of docker. */
import { InvalidArgumentError, type Command } from "commander";
import { LOG_HEADERS, describeDroppedLog } from "../../domain/core.ts";
import type { CliContext } from "../kit/context.ts";
import { ExitCode, type CliIo } from "../../client/api/io.ts";
import { readVariables, variable, withEnvFile, type VariableFlags } from "../kit/pair-files.ts";
import type { ProcessFlags } from "../../client/sandboxes/process-stream.ts";

const SIGINT = 2;

export const addProcessFlags = (command: Command): Command =>
  command
    .option("-i, --interactive", "pass standard input on to the command")
    .option("-t, --tty", "run the command in a terminal")
    .option("-u, --user <user>", "name or number, optionally with :group (default: the image's)")
    .option("-w, --workdir <folder>", "folder to run the command in (default: the image's)");

/** Only the first Ctrl-C goes to the command. The second one ends this process. */
const forwardInterrupt = (io: CliIo) => (send: (signal: number) => void) => {
  const onInterrupt = () => send(SIGINT);
  io.interrupted.addEventListener("abort", onInterrupt, { once: true });
  return () => io.interrupted.removeEventListener("abort", onInterrupt);
};

export function registerExec(group: Command, context: CliContext): void {
  const { io } = context;
  withEnvFile(addProcessFlags(group.command("exec")))
    .description("run a command in a sandbox, and exit with its exit code")
    .argument("<sandbox>", "sandbox id or name")
    .argument("<command...>", "the command and its arguments")
    .option("-d, --detach", "return as soon as the command runs; its output is discarded")
    .option("-e, --env <key=value>", "variable; KEY alone takes this shell's (repeat)", variable)
    .action(
      async (id: string, argv: string[], flags: ProcessFlags & VariableFlags, command: Command) => {
        if (flags.tty === true && flags.detach !== true && io.terminal === undefined) {
          throw new InvalidArgumentError("-t needs a terminal: leave it out in scripts.");
        }
        const { runProcess } = await import("../../client/sandboxes/process-stream.ts");
        const variables = await readVariables(io, flags);
        const env = variables && Object.fromEntries(variables);
        const forwardSignals = forwardInterrupt(io);
        const wanted = { sandboxId: id, command: argv, env, flags, forwardSignals };
        const code = await context.withClient(command, (client) => runProcess(io, client, wanted));
        throw new ExitCode(code);
      },
    );
}

function lineCount(text: string): string {
  if (/^(\d{1,9}|all)$/.test(text)) return text;
  throw new InvalidArgumentError("must be a number of lines, or all.");
}

export function registerLogs(group: Command, context: CliContext): void {
  group
    .command("logs")
    .description("print what a sandbox's command has written, also after its end")
    .argument("<sandbox>", "sandbox id or name")
    .option("-f, --follow", "keep printing new output")
    .option("-n, --tail <lines>", "begin with this many last lines (default: all)", lineCount)
    .action(async (id: string, flags: { follow?: boolean; tail?: string }, command: Command) =>
      context.withClient(command, async (client) => {
        const query = { follow: flags.follow, tail: flags.tail === "all" ? undefined : flags.tail };
        const { interrupted: signal } = context.io;
        const response = await client.stream("GET /v1/sandboxes/{id}/log", {
          params: { id },
          query,
          signal,
          silenceMs: 0,
        });
        const dropped = describeDroppedLog(response.headers[LOG_HEADERS.droppedBytes]);
        if (dropped !== undefined) context.io.err(`warning: ${dropped}\n`);
        try {
          for await (const bytes of response) await context.io.write(bytes as Uint8Array);
        } catch (error) {
          if (!signal.aborted) throw error;
        }
      }),
    );
}
