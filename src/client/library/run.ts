/** Starts a sandbox and its command, by the steps of `templatecenter run -d`. */
import { AppError, errorText, toContainerRequest } from "../../domain/core.ts";
import { type Client, withCallOptions } from "../api/client.ts";
import { prepareVolumes } from "../sandboxes/creation.ts";
import { deleteSandbox } from "../sandboxes/lifecycle.ts";
import { runProcess } from "../sandboxes/process-stream.ts";
import { NEVER_ABORTED } from "../sandboxes/processes/remote-process.ts";
import { findRunTarget } from "../sandboxes/run-target.ts";
import { readSandboxTimeout, readWorkingDir } from "./aliases.ts";
import { SILENT_IO } from "./connection.ts";
import { toWords } from "./exec.ts";
import type { RunOptions } from "./types.ts";

/** @returns the sandbox's id */
export async function runSandbox(
  client: Client,
  image: string,
  options: RunOptions,
): Promise<string> {
  const { cwd, timeoutMs, ...named } = {
    ...options,
    working_dir: readWorkingDir(options),
    timeout_s: readSandboxTimeout(options) ?? undefined,
  };
  const { signal = NEVER_ABORTED, command, entrypoint, user, working_dir, ...rest } = named;
  const { pull, writable_layer_size, registry_username, registry_password, ...request } = rest;
  const { cpus, memory, platform, idle = false } = request;
  if (idle && (command ?? entrypoint) !== undefined)
    throw new AppError("invalid_request", "an idle sandbox has no command: leave out idle");
  const io = { ...SILENT_IO, interrupted: signal };
  const flags = {
    pull,
    platform,
    writableLayerSize: writable_layer_size,
    registryUsername: registry_username,
    registryPassword: registry_password,
  };
  const target = await findRunTarget(io, withCallOptions(client, { signal }), image, {
    flags,
    size: { cpus, memory },
  });
  const fields = toContainerRequest(target, {
    entrypoint,
    args: toWords(command ?? []),
    process: { user, working_dir },
    cpus,
    memory,
    ports: request.ports?.slice(),
  });
  const main = idle ? undefined : fields.main;
  if (main === undefined && (user ?? working_dir) !== undefined)
    throw new AppError("invalid_request", "user and working_dir need a command: give them to exec");
  // A guest with a read-only root must know the command's folder at its start.
  const body = { ...request, ...fields, main: request.guest && main };
  await prepareVolumes(client, body);
  // Without the response, nobody would know the id of the sandbox that an abort must delete.
  const { sandbox_id: sandboxId } = await client.call("POST /v1/sandboxes", { body, silenceMs: 0 });
  try {
    signal.throwIfAborted();
    if (main === undefined) return sandboxId;
    await runProcess(io, client, {
      sandboxId,
      command: main.command,
      main: true,
      flags: { user, workdir: working_dir, detach: true },
      forwardSignals: () => () => undefined,
      signal,
    });
    return sandboxId;
  } catch (error) {
    await deleteSandbox(client, sandboxId, true).catch((failure: unknown) => {
      if (!signal.aborted) return;
      const text = `sandbox ${sandboxId} may still run, because it could not be deleted: ${errorText(failure)}`;
      throw new AppError("sandbox_unavailable", text, { cause: signal.reason });
    });
    throw error;
  }
}
