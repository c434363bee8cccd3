/** `docker-api`. Its server is loaded when it is needed. */
import { rm } from "node:fs/promises";
import { resolve } from "node:path";
import { Command, InvalidArgumentError } from "commander";
import { shellWord } from "../../domain/core.ts";
import { MAX_SOCKET_BYTES } from "../../system/socket-address.ts";
import { isLoggingTo, startInBackground, withoutDetach } from "../kit/background.ts";
import type { CliContext } from "../kit/context.ts";
import { type CliIo, ExitCode } from "../../client/api/io.ts";
import { mebibytes } from "../kit/quantities.ts";
import { type PolicyFlags, addPolicyFlags, readPolicy } from "../sandboxes/policy-flags.ts";
import { type SizeFlags, processors, toSizeFields } from "../sandboxes/sandbox-size.ts";
import { withCallOptions } from "../../client/api/client.ts";
import { toLines } from "../../client/api/plain-text.ts";

/** The new process prints its `export` line when it is ready. @throws ExitCode */
async function detach(io: CliIo, logPath: string): Promise<void> {
  const { child, readLog } = await startInBackground(withoutDetach(), logPath, { isPrivate: true });
  for await (const line of child.stdout ?? []) {
    io.out(String(line));
    // These are warnings about containers whose ports or binds are not served.
    io.err(toLines(await readLog()));
    return io.err(`its log is ${logPath}; stop it with: kill ${child.pid}\n`);
  }
  io.err(toLines(await readLog()));
  throw new ExitCode(1);
}

/** docker's clients have their own time limits, and a burst of starts can take minutes. */
const SILENCE_MS = 600_000;

type Flags = SizeFlags & PolicyFlags & { socket: string; detach?: boolean };

export function registerDockerApi(program: Command, context: CliContext): void {
  addPolicyFlags(program.command("docker-api"))
    .description("serve docker's Engine API on this machine; each container is a sandbox")
    .requiredOption("--socket <path>", "the Unix socket, which only this user may open")
    .option("--detach", "continue in the background")
    .option("--cpus <number>", "processors of containers and builds that choose none", processors)
    .option(
      "--memory <size>",
      "memory of containers and builds that choose none; a bare number is MiB",
      mebibytes,
    )
    .action(async (flags: Flags, command: Command) => {
      const { io } = context;
      const path = resolve(flags.socket);
      if (Buffer.byteLength(path) > MAX_SOCKET_BYTES)
        throw new InvalidArgumentError(`the path of --socket may have ${MAX_SOCKET_BYTES} bytes.`);
      const logPath = `${path}.log`;
      if (flags.detach === true) return detach(io, logPath);
      const { serveEngine } = await import("../../client/docker-api/server.ts");
      const onReady = () => io.out(`export DOCKER_HOST=${shellWord(`unix://${path}`)}\n`);
      const { DataGone, whileDataLasts } = await import("../../client/api/data-watch.ts");
      await context.withLastingClient(command, async (client) => {
        const deps = {
          io,
          client: withCallOptions(client, { silenceMs: SILENCE_MS }),
          version: program.version() ?? "",
          size: toSizeFields(flags),
          policy: await readPolicy(client, flags),
        };
        await whileDataLasts(io, client, async (gone) => {
          await serveEngine(deps, path, onReady, gone);
          if (gone.reason instanceof DataGone && isLoggingTo(logPath))
            await rm(logPath, { force: true });
        });
      });
    });
}
