/** `attach`: connects this process to the main command of a running sandbox. */
import { AppError } from "../../../domain/core.ts";
import type { ProcessInfo } from "../../../domain/index.ts";
import type { Client } from "../../../client/api/client.ts";
import { untilDetachKeys } from "../../../client/sandboxes/detach-keys.ts";
import { ExitCode, type CliIo } from "../../../client/api/io.ts";
import { catchSignals } from "../sandboxes/catch-signals.ts";
import { followProcess } from "../../../client/sandboxes/process-stream.ts";
import { sandboxPath } from "../../../client/api/sandbox-path.ts";

/** @throws ExitCode with the command's exit code; AppError when there is no such command */
export async function attach(
  io: CliIo,
  client: Client,
  sandboxId: string,
  { stdin }: { readonly stdin: boolean },
): Promise<never> {
  const processes = sandboxPath(sandboxId, "processes");
  const { items } = (await client.json(processes)) as { items: ProcessInfo[] };
  const { pid, main } = items.find((one) => one.main !== undefined) ?? {};
  if (main === undefined) {
    const meta = { hint: `follow its output: templatecenter logs -f ${sandboxId}` };
    throw new AppError("wrong_status", `sandbox ${sandboxId} has no command that run has started`, {
      meta,
    });
  }
  const path = `${processes}/${pid}`;
  const flags = { interactive: stdin && main.stdin, tty: main.terminal };
  const signals = catchSignals(io);
  const { signal, forwardSignals } = signals;
  const sharedInput = () => (flags.tty ? untilDetachKeys(io.stdin(), signals.detach) : io.stdin());
  try {
    const response = await client.open(`${path}/output`, { signal, silenceMs: 0 });
    if (flags.tty && io.terminal !== undefined) {
      const body = { terminal: io.terminal.size() };
      // The command may have just ended, which its events report.
      await client.json(path, { method: "PUT", body }).catch(() => undefined);
    }
    const connection = { sandboxId, flags, forwardSignals, sharedInput };
    throw new ExitCode(await followProcess(io, client, response, connection));
  } catch (error) {
    signal.throwIfAborted();
    throw error;
  } finally {
    signals.release();
  }
}
