/** `attach`: connects this process to the main command of a running sandbox. */
import { AppError } from "../../../domain/core.ts";
import type { ProcessInfo } from "../../../domain/index.ts";
import type { Client } from "../kit/client.ts";
import { ExitCode, type CliIo } from "../kit/io.ts";
import { catchSignals } from "../sandboxes/catch-signals.ts";
import { followProcess } from "../sandboxes/process-stream.ts";
import { sandboxPath } from "../sandboxes/sandbox-lifecycle.ts";

const [CTRL_P, CTRL_Q] = [0x10, 0x11];
const DETACH_KEYS = Buffer.of(CTRL_P, CTRL_Q);

/** Holds back a Ctrl-P until the next key shows whether it is meant for the command. */
async function* untilDetachKeys(input: AsyncIterable<Uint8Array>, onDetach: () => void) {
  let held = Buffer.alloc(0);
  for await (const part of input) {
    const keys = Buffer.concat([held, part]);
    const at = keys.indexOf(DETACH_KEYS);
    const end = at >= 0 ? at : keys.length - Number(keys.at(-1) === CTRL_P);
    if (end > 0) yield keys.subarray(0, end);
    if (at >= 0) return onDetach();
    held = keys.subarray(end);
  }
}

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
