/** `attach`: connects this process to the main command of a running sandbox. */
import { AppError } from "../../domain/core.ts";
import type { Client } from "../../client/api/client.ts";
import { untilDetachKeys } from "../../client/sandboxes/detach-keys.ts";
import { ExitCode, type CliIo } from "../../client/api/io.ts";
import { catchSignals } from "../sandboxes/catch-signals.ts";
import { followProcess, toProcessOptions } from "../../client/sandboxes/process-stream.ts";
import { attachProcess } from "../../client/sandboxes/processes/remote-process.ts";

/** @throws ExitCode with the command's exit code; AppError when there is no such command */
export async function attach(
  io: CliIo,
  client: Client,
  sandboxId: string,
  { stdin }: { readonly stdin: boolean },
): Promise<never> {
  const { items } = await client.call("GET /v1/sandboxes/{id}/processes", {
    params: { id: sandboxId },
  });
  const { pid, main } = items.find((process) => process.main !== undefined) ?? {};
  if (pid === undefined || main === undefined) {
    const meta = { hint: `follow its output: templatecenter logs -f ${sandboxId}` };
    throw new AppError("wrong_status", `sandbox ${sandboxId} has no command that run has started`, {
      meta,
    });
  }
  const flags = { interactive: stdin && main.stdin, tty: main.terminal };
  const signals = catchSignals(io);
  const { signal, forwardSignals } = signals;
  const sharedInput = () => (flags.tty ? untilDetachKeys(io.stdin(), signals.detach) : io.stdin());
  try {
    const options = toProcessOptions(io, signal);
    const process = await attachProcess({ client, clock: io.clock }, sandboxId, pid, options);
    // The command may have just ended with its sandbox, which its events report.
    if (flags.tty && io.terminal !== undefined)
      await process.resize(io.terminal.size()).catch(() => undefined);
    throw new ExitCode(await followProcess(io, process, { flags, forwardSignals, sharedInput }));
  } catch (error) {
    signal.throwIfAborted();
    throw error;
  } finally {
    signals.release();
  }
}
