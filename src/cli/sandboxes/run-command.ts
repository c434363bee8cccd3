/** `run`: from an image or template to a command in a new sandbox, and to its exit code. */
import { InvalidArgumentError } from "commander";
import {
  AppError,
  endText,
  isAppError,
  hasRestartPolicy,
  toContainerRequest,
  toExitCode,
  SHELL_COMMAND,
} from "../../domain/core.ts";
import type { SandboxInfo } from "../../domain/index.ts";
import type { LinkDeps } from "../../client/folders/folder-link.ts";
import type { HostFolder } from "../../client/folders/host-folder.ts";
import { mountInBackground } from "./sandbox-mount.ts";
import type { Client } from "../../client/api/client.ts";
import type { CliContext } from "../kit/context.ts";
import { ExitCode, type CliIo } from "../../client/api/io.ts";
import { json } from "../kit/table.ts";
import { explainCommand, explainStart } from "./image-notices.ts";
import { catchSignals } from "./catch-signals.ts";
import { runProcess, toProcessFields } from "../../client/sandboxes/process-stream.ts";
import { NEVER_ABORTED } from "../../client/sandboxes/processes/remote-process.ts";
import { type CommandFlags, listClientPorts } from "./run-flags.ts";
import { publishInBackground } from "./sandbox-publish.ts";
import type { ImageFlags } from "../../client/sandboxes/run-target.ts";
import { findRunTarget, type RunTarget } from "../../client/sandboxes/run-target.ts";
import { runBatch } from "./sandbox-batch.ts";
import { prepareVolumes } from "../../client/sandboxes/creation.ts";
import type { StartRequest } from "../../client/sandboxes/creation.ts";

export interface Run {
  readonly request: StartRequest;
  readonly argv: readonly string[];
  readonly folders: readonly HostFolder[];
  readonly flags: CommandFlags &
    ImageFlags & { readonly count?: number; readonly restart?: string };
  /** Whether `template_id` may be an image, and missing volumes are created. */
  readonly takesImages: boolean;
  /** Leaves the command pending. */
  readonly onlyCreates?: boolean;
}

/**
 * Only a template that runs its own command needs no other command.
 * @throws AppError invalid_request
 */
function assertNeedsNoCommand({ image }: RunTarget, { flags }: Run): void {
  if (image !== undefined) {
    throw new AppError("invalid_request", "the image has no command: give one after its name");
  }
  if ((flags.user ?? flags.workdir) === undefined) return;
  throw new AppError("invalid_request", "--user and --workdir need a command after the template");
}

/** A connection can also be lost while the sandbox continues. */
const END_TIMEOUT_S = 5;

/** Returns the sandbox's end if that is why the connection to its command was lost. */
async function findEnd(client: Client, id: string) {
  const call = {
    params: { id },
    query: { timeout_s: END_TIMEOUT_S },
    signal: NEVER_ABORTED,
    silenceMs: 0,
  };
  const sandbox = await client.call("GET /v1/sandboxes/{id}/wait", call).catch(() => undefined);
  return sandbox?.end;
}

/** Resolves when the sandbox is gone or stopped, so that the next command of a script sees that. */
async function finish(io: CliIo, client: Client, id: string, action: "delete" | "stop") {
  const call = { signal: NEVER_ABORTED, silenceMs: 0 };
  try {
    if (action === "delete")
      await client.call("DELETE /v1/sandboxes/{id}", { params: { id }, ...call });
    else await client.call("POST /v1/sandboxes/{id}/stop", { params: { id }, ...call });
  } catch (error) {
    if (!isAppError(error)) throw error;
    if (error.code === "sandbox_not_found" || error.code === "daemon_unreachable") return;
    io.err(`warning: could not ${action} sandbox ${id}: ${error.message}\n`);
  }
}

function printPorts(io: CliIo, { ports }: SandboxInfo, { ports: wanted = [] }: StartRequest): void {
  for (const { port, host_port } of wanted) {
    const at = host_port === undefined ? ports[port] : undefined;
    if (at !== undefined) io.err(`port ${port} is at ${at.host}:${at.port}\n`);
  }
}

/** @throws AppError after it has deleted the new sandbox */
async function publishClientPorts(io: CliIo, client: Client, id: string, flags: CommandFlags) {
  const ports = listClientPorts(flags);
  if (ports.length === 0) return;
  try {
    const addresses = await publishInBackground(io, client, id, ports);
    if (flags.quiet !== true) io.err(addresses);
  } catch (error) {
    await finish(io, client, id, "delete");
    throw error;
  }
}

/** @returns the exit code */
async function runMainCommand(
  io: CliIo,
  client: Client,
  { sandboxId, command, flags }: { sandboxId: string; command: string[]; flags: Run["flags"] },
  { signal, forwardSignals }: ReturnType<typeof catchSignals>,
): Promise<number> {
  const state = { hasStarted: false };
  const forward: typeof forwardSignals = (send) => {
    state.hasStarted = true;
    return forwardSignals(send);
  };
  try {
    const wanted = { sandboxId, command, flags, main: true, signal, forwardSignals: forward };
    const code = await runProcess(io, client, wanted);
    // A stop would hold back the restart policy.
    if (flags.detach !== true && !hasRestartPolicy(flags))
      await finish(io, client, sandboxId, flags.rm ? "delete" : "stop");
    return code;
  } catch (error) {
    const isLost = state.hasStarted && !signal.aborted && isAppError(error, "sandbox_unavailable");
    const end = isLost ? await findEnd(client, sandboxId) : undefined;
    // After an outage the command may finish, and the node then deletes the sandbox of --rm.
    const mayRun = isLost && end === undefined;
    // A sandbox whose command never ran has nothing to keep.
    if ((flags.rm === true && !mayRun) || !state.hasStarted)
      await finish(io, client, sandboxId, "delete");
    else if (end === undefined)
      io.err(`the command continues: templatecenter logs -f ${sandboxId}\n`);
    if (end === undefined) throw withOptionHint(error, command);
    io.err(`sandbox ${sandboxId} has ended: ${endText(end)}\n`);
    return toExitCode(end);
  }
}

function withOptionHint(error: unknown, [program = ""]: readonly string[]): unknown {
  if (!isAppError(error, "command_not_found") || !program.startsWith("-")) return error;
  const hint = "options of run belong before the image or template";
  return new AppError(error.code, error.message, { meta: { hint } });
}

/**
 * @param endsHere the sandbox is deleted when this process ends
 * @throws AppError after it has deleted the new sandbox
 */
async function serveFolders(
  deps: Omit<LinkDeps, "folders">,
  folders: readonly HostFolder[],
  endsHere: boolean,
): Promise<void> {
  if (folders.length === 0) return;
  const { io, client, sandbox, signal } = deps;
  if (!endsHere)
    return mountInBackground(io, client, sandbox.sandbox_id, folders, signal).catch(
      async (error: unknown) => {
        await finish(io, client, sandbox.sandbox_id, "delete");
        throw error;
      },
    );
  const { serveFolder, warnUnserved } = await import("../../client/folders/folder-link.ts");
  for (const folder of folders)
    serveFolder({ ...deps, folders }, folder).catch(warnUnserved(deps, folder.path));
}

/** @throws ExitCode with the command's exit code; AppError when it cannot be run */
export async function runInSandbox(context: CliContext, client: Client, run: Run): Promise<void> {
  const { io } = context;
  const { flags, takesImages, onlyCreates = false } = run;
  const { detach = onlyCreates, count } = flags;
  if (flags.tty === true && flags.interactive === true && !detach && io.terminal === undefined) {
    throw new InvalidArgumentError("-it needs a terminal: leave out -t in scripts.");
  }
  const { template_id: typed, cpus, memory, ports } = run.request;
  const target = takesImages
    ? await findRunTarget(context.io, client, typed, { flags, size: { cpus, memory } })
    : { templateId: typed };
  const { main, ...fields } = toContainerRequest(target, {
    entrypoint: flags.entrypoint === undefined ? undefined : [flags.entrypoint],
    args: run.argv,
    defaultCommand: flags.interactive === true || flags.tty === true ? SHELL_COMMAND : undefined,
    process: toProcessFields(io, flags),
    publishesAll: flags.publishAll,
    cpus,
    memory,
    ports: ports?.slice(),
  });
  if (main === undefined) assertNeedsNoCommand(target, run);
  const command = main?.command ?? [];
  const isAttached = command.length > 0 && !detach;
  const request: StartRequest = {
    ...run.request,
    ...fields,
    // A guest with a read-only root must know the command's folder at its start.
    main: onlyCreates || run.request.guest ? main : undefined,
    delete_when: flags.rm === true ? (isAttached ? "detached" : "stopped") : undefined,
  };
  if (count !== undefined) {
    if (listClientPorts(flags).length > 0)
      throw new AppError("invalid_request", "--count publishes no ports on this machine");
    if (run.folders.length > 0)
      throw new AppError("invalid_request", "--count serves no host folders");
    if (command.length === 0)
      return runBatch(io, client, { ...request, count }, flags.json === true);
    throw new AppError(
      "invalid_request",
      "--count starts sandboxes of a template, without a command",
    );
  }
  if (takesImages) await prepareVolumes(client, request);
  const signals = catchSignals(io);
  const ended = new AbortController();
  try {
    const start = client.call("POST /v1/sandboxes", {
      body: request,
      signal: signals.signal,
      silenceMs: 0,
    });
    const sandbox = await (flags.quiet === true
      ? start
      : explainStart(io, client, target.templateId, start));
    const { sandbox_id: sandboxId, warning } = sandbox;
    if (warning !== undefined) io.err(`warning: ${warning}\n`);
    if (flags.quiet !== true) printPorts(io, sandbox, request);
    await publishClientPorts(io, client, sandboxId, flags);
    const endsHere = isAttached && flags.rm === true;
    await serveFolders(
      { io, client, sandbox, signal: endsHere ? ended.signal : signals.signal },
      run.folders,
      endsHere,
    );
    const wanted = { sandboxId, command, flags };
    const code =
      command.length === 0 || onlyCreates
        ? 0
        : await explainCommand(io, client, sandboxId, runMainCommand(io, client, wanted, signals));
    if (isAttached) throw new ExitCode(code);
    io.out(flags.json === true ? json(sandbox) : `${sandboxId}\n`);
  } catch (error) {
    signals.signal.throwIfAborted();
    throw error;
  } finally {
    signals.release();
    ended.abort();
  }
}
