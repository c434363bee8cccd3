/**
 * `sandbox exec` and `sandbox logs`: commands in sandboxes, with the conventions of docker exec.
 */
import { Readable } from "node:stream";
import { InvalidArgumentError, type Command } from "commander";
import { AppError, type ErrorCode } from "../../../domain/core.ts";
import type { ProcessEvent } from "../../../domain/index.ts";
import type { Client } from "../kit/client.ts";
import type { CliContext } from "../kit/context.ts";
import { pair } from "../kit/create-options.ts";
import { ExitCode, type CliIo } from "../kit/io.ts";
import { readJsonLines } from "../kit/json-lines.ts";
import { readVariables, withEnvFile } from "../kit/pair-files.ts";

interface ExecFlags {
  readonly interactive?: boolean;
  readonly tty?: boolean;
  readonly user?: string;
  readonly env?: string[];
  readonly envFile?: string[];
  readonly workdir?: string;
}

const SIGINT = 2;
/** Exit codes of shells for a command killed by a signal begin here. */
const SIGNALLED = 128;

export function registerExec(group: Command, context: CliContext): void {
  withEnvFile(group.command("exec"))
    .description("run a command in a sandbox; its exit code becomes that of this command")
    .argument("<sandbox>", "sandbox id")
    .argument("<command...>", "the command and its arguments, best after --")
    .option("-i, --interactive", "pass standard input on")
    .option("-t, --tty", "run it in a terminal")
    .option("-u, --user <user>", "name or number, optionally with :group (default: the template's)")
    .option("-e, --env <key=value>", "environment variable (repeat for more)", pair)
    .option("-w, --workdir <folder>", "folder to run it in (default: the template's)")
    .action(async (id: string, argv: string[], flags: ExecFlags, command: Command) =>
      context.withClient(command, (client) => exec(context.io, client, { id, argv, flags })),
    );
  group
    .command("logs")
    .description("print what a sandbox's command has written, also after its end")
    .argument("<sandbox>", "sandbox id")
    .option("-f, --follow", "keep printing new output")
    .action(async (id: string, { follow }: { follow?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const path = `/v1/sandboxes/${encodeURIComponent(id)}/log`;
        const { interrupted: signal } = context.io;
        const response = await client.open(path, { query: { follow }, signal, silenceMs: 0 });
        try {
          for await (const bytes of response) await context.io.write(bytes as Uint8Array);
        } catch (error) {
          if (!signal.aborted) throw error;
        }
      }),
    );
}

/** @throws ExitCode with the command's own exit code; AppError when it cannot be run */
async function exec(
  io: CliIo,
  client: Client,
  { id, argv, flags }: { id: string; argv: string[]; flags: ExecFlags },
): Promise<void> {
  const { terminal } = io;
  if (flags.tty === true && terminal === undefined) {
    throw new InvalidArgumentError("-t needs a terminal: leave it out in scripts.");
  }
  const path = `/v1/sandboxes/${encodeURIComponent(id)}/processes`;
  const env = await readVariables(io, flags);
  const body = {
    command: argv,
    user: flags.user,
    working_dir: flags.workdir,
    env: env === undefined ? undefined : Object.fromEntries(env),
    stdin: flags.interactive,
    terminal: flags.tty === true ? terminal?.size() : undefined,
  };
  const response = await client.open(path, { method: "POST", body, silenceMs: 0 });
  const leave: (() => void)[] = [];
  try {
    for await (const event of readJsonLines<ProcessEvent>(response)) {
      if (event.started !== undefined) {
        leave.push(...attach(io, client, `${path}/${event.started.pid}`, flags));
      }
      if (event.stdout !== undefined) await io.write(Buffer.from(event.stdout, "base64"));
      if (event.stderr !== undefined) await io.write(Buffer.from(event.stderr, "base64"), "stderr");
      if (event.error !== undefined) {
        throw new AppError(event.error.code as ErrorCode, event.error.detail);
      }
      const { exited } = event;
      if (exited === undefined) continue;
      throw new ExitCode(exited.signal === 0 ? exited.code : SIGNALLED + exited.signal);
    }
  } finally {
    for (const end of leave) end();
  }
  throw new AppError("sandbox_unavailable", `the connection to sandbox ${id} was lost`);
}

/** Passes on input, signals and the terminal's size. Returns the cleanup functions. */
function attach(io: CliIo, client: Client, path: string, flags: ExecFlags): (() => void)[] {
  // Ctrl-C goes to the command, and must not abort the requests that deliver it.
  const { signal } = new AbortController();
  const change = (body: object) =>
    void client.json(path, { method: "PUT", body, signal }).catch(() => undefined);
  const onInterrupt = () => change({ signal: SIGINT });
  io.interrupted.addEventListener("abort", onInterrupt, { once: true });
  const leave = [() => io.interrupted.removeEventListener("abort", onInterrupt)];
  const { terminal } = io;
  if (flags.tty === true && terminal !== undefined) {
    leave.push(terminal.onResize(() => change({ terminal: terminal.size() })));
    if (flags.interactive === true) leave.push(terminal.raw());
  }
  if (flags.interactive === true) {
    const input = Readable.from(io.stdin());
    const headers = { "content-type": "application/octet-stream" };
    const query = { end: true };
    client
      .json(`${path}/input`, {
        method: "POST",
        query,
        stream: input,
        headers,
        signal,
        silenceMs: 0,
      })
      // The command may exit before its input ends.
      .catch(() => undefined);
    leave.push(() => input.destroy());
  }
  return leave;
}
