/** `sandbox mount`, which `run` also starts in the background for a sandbox that outlives it. */
import { once } from "node:events";
import type { Command } from "commander";
import { AppError } from "../../domain/core.ts";
import { startInBackground, toClientEnvironment } from "../kit/background.ts";
import type { Client } from "../../client/api/client.ts";
import type { CliContext } from "../kit/context.ts";
import type { CliIo } from "../../client/api/io.ts";
import { toStatePath } from "../../client/api/state-folder.ts";
import { type Mount, splitMounts } from "../../client/sandboxes/mounts.ts";
import { volumeFlag } from "./mount-flag.ts";
import type { HostFolder } from "../../client/folders/host-folder.ts";

export function registerMount(group: Command, context: CliContext): void {
  group
    .command("mount")
    .description("serve the host folders of run -v again, until the sandbox is deleted")
    .argument("<sandbox>", "sandbox id or name")
    .argument("<folders...>", "./SOURCE:/FOLDER[:ro]", volumeFlag)
    .action((id: string, mounts: Mount[], _flags: object, command: Command) =>
      context.withClient(command, async (client) => {
        const { io } = context;
        const { volumes, folders } = splitMounts(mounts);
        if (volumes.length > 0)
          throw new AppError("invalid_request", "a source must begin with / or ./");
        const sandbox = await client.call("GET /v1/sandboxes/{id}", { params: { id } });
        const { serveFolder } = await import("../../client/folders/folder-link.ts");
        const { whileDataLasts } = await import("../../client/api/data-watch.ts");
        await whileDataLasts(io, client, (gone) => {
          const link = {
            io,
            client,
            sandbox,
            folders,
            signal: AbortSignal.any([io.interrupted, gone]),
          };
          return Promise.all(folders.map((folder) => serveFolder(link, folder)));
        });
      }),
    );
}

/**
 * Resolves when the sandbox has the folders. The process ends with the sandbox, or with the daemon's
 * data.
 * @throws AppError if a folder cannot be mounted
 */
export async function mountInBackground(
  io: CliIo,
  client: Client,
  sandboxId: string,
  folders: readonly HostFolder[],
  interrupted: AbortSignal,
): Promise<void> {
  const words = folders.map(
    ({ source, path, read_only }) => `${source}:${path}:${read_only ? "ro" : "rw"}`,
  );
  const { child, readLog } = await startInBackground(
    ["sandbox", "mount", sandboxId, ...words],
    toStatePath(io, "mounts.log"),
    { env: toClientEnvironment(io, client) },
  );
  const settled = new AbortController();
  const signal = AbortSignal.any([settled.signal, interrupted]);
  const awaitExit = async () => {
    await once(child, "exit", { signal });
    const reason = /^error: (.*)/m.exec(await readLog())?.[1];
    throw new AppError("invalid_request", reason ?? "the process for the host folders has ended");
  };
  // The daemon delays each request for a file until the folders are mounted.
  const request = { params: { id: sandboxId }, query: { path: "/" }, signal, silenceMs: 0 };
  await Promise.race([
    client.call("GET /v1/sandboxes/{id}/files/info", request),
    awaitExit(),
  ]).finally(() => settled.abort());
}
