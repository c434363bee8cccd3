/** `stop`, `kill`, `start`, `restart` and `rm`, which go on with other sandboxes when one fails. */
import type { Command } from "commander";
import { AppError, isAppError } from "../../domain/core.ts";
import type { Client } from "../../client/api/client.ts";
import type { CliContext } from "../kit/context.ts";
import { ExitCode } from "../../client/api/io.ts";
import { wholeSeconds } from "../kit/quantities.ts";
import { signalNumber } from "../../client/sandboxes/signal-number.ts";
import { deleteContainer, changeSandbox } from "../../client/sandboxes/lifecycle.ts";

/** Sandboxes that are worked on at once: a stop may wait ten seconds for each. */
const CONCURRENCY = 8;
const SIGKILL = 9;
const GRACE_HELP = "time between SIGTERM and SIGKILL (default: 10s)";

/**
 * Prints each sandbox for which the work has succeeded, as it was typed.
 * @throws the error of a single sandbox; ExitCode with the first error's code
 */
async function forEachSandbox(
  context: CliContext,
  command: Command,
  ids: readonly string[],
  work: (client: Client, id: string) => Promise<unknown>,
): Promise<void> {
  const { io } = context;
  const waiting = [...new Set(ids)];
  let exit = 0;
  await context.withClient(command, async (client) => {
    const drain = async (): Promise<void> => {
      for (let id = waiting.shift(); id !== undefined; id = waiting.shift()) {
        try {
          await work(client, id);
          io.out(`${id}\n`);
        } catch (error) {
          if (!isAppError(error) || error.code === "daemon_unreachable" || ids.length === 1)
            throw error;
          io.err(`error: ${error.message}\n`);
          exit ||= error.row.exit;
        }
      }
    };
    await Promise.all(Array.from({ length: CONCURRENCY }, drain));
  });
  if (exit !== 0) throw new ExitCode(exit);
}

export function registerStop(group: Command, context: CliContext): void {
  group
    .command("stop")
    .description("end the processes of sandboxes, and keep their disks")
    .argument("<sandboxes...>", "sandbox ids or names")
    .option("-t, --timeout <time>", GRACE_HELP, wholeSeconds)
    .action((ids: string[], { timeout }: { timeout?: number }, command: Command) =>
      forEachSandbox(context, command, ids, (client, id) =>
        changeSandbox(client, id, "stop", { grace_s: timeout }),
      ),
    );
}

export function registerKill(program: Command, context: CliContext): void {
  program
    .command("kill")
    .description("stop running sandboxes at once, or send their command a signal")
    .argument("<sandboxes...>", "sandbox ids or names")
    .option("-s, --signal <signal>", "name or number (default: KILL)", signalNumber)
    .action((ids: string[], { signal = SIGKILL }: { signal?: number }, command: Command) =>
      forEachSandbox(context, command, ids, async (client, id) => {
        const { status } = await client.call("GET /v1/sandboxes/{id}", { params: { id } });
        if (status === "STOPPED")
          throw new AppError("wrong_status", `sandbox ${id} is not running`);
        // A stop also holds back the restart policy, as docker's kill does.
        if (signal === SIGKILL) await changeSandbox(client, id, "stop", { grace_s: 0 });
        else await changeSandbox(client, id, "signal", { signal });
      }),
    );
}

export function registerRestart(program: Command, context: CliContext): void {
  program
    .command("restart")
    .description("stop sandboxes, then boot them and run their command again")
    .argument("<sandboxes...>", "sandbox ids or names")
    .option("-t, --timeout <time>", GRACE_HELP, wholeSeconds)
    .action((ids: string[], { timeout }: { timeout?: number }, command: Command) =>
      forEachSandbox(context, command, ids, async (client, id) => {
        const { status, delete_when } = await client.call("GET /v1/sandboxes/{id}", {
          params: { id },
        });
        if (status === "PAUSED") await changeSandbox(client, id, "resume", {});
        await changeSandbox(client, id, "stop", { grace_s: timeout, keep: delete_when && true });
        await changeSandbox(client, id, "start", {});
      }),
    );
}

export function registerDockerStart(program: Command, context: CliContext): void {
  program
    .command("start")
    .description("boot stopped sandboxes and run their command again; resume paused ones")
    .argument("<sandboxes...>", "sandbox ids or names")
    .option("--idle", "leave out the command of stopped ones, for example because it fails")
    .action((ids: string[], { idle }: { idle?: boolean }, command: Command) =>
      forEachSandbox(context, command, ids, async (client, id) => {
        const { status, sandbox_id, main } = await client.call("GET /v1/sandboxes/{id}", {
          params: { id },
        });
        if (status === "PAUSED") await changeSandbox(client, sandbox_id, "resume", {});
        else if (status === "STOPPED" || main?.pending === true)
          await changeSandbox(client, sandbox_id, "start", { idle });
      }),
    );
}

export function registerDockerRemove(program: Command, context: CliContext): void {
  program
    .command("rm")
    .description("delete stopped sandboxes with their disks; named volumes stay")
    .argument("<sandboxes...>", "sandbox ids or names")
    .option("-f, --force", "also running and paused ones; a missing one is no error")
    .option("-v, --volumes", "also their anonymous volumes, unless other sandboxes need them")
    .action(
      (
        ids: string[],
        { force = false, volumes = false }: { force?: boolean; volumes?: boolean },
        command: Command,
      ) =>
        forEachSandbox(context, command, ids, async (client, id) => {
          // Users of docker clean up with `rm $(ps -aq)`, and rely on this.
          const sandbox = force
            ? undefined
            : await client.call("GET /v1/sandboxes/{id}", { params: { id } });
          if (sandbox !== undefined && sandbox.status !== "STOPPED") {
            throw new AppError(
              "wrong_status",
              `sandbox ${id} is ${sandbox.status}: add -f to delete it`,
            );
          }
          await deleteContainer(client, id, { force, volumes });
        }),
    );
}
