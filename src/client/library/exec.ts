/** Runs a command to its end, and collects its output. */
import { Readable } from "node:stream";
import { AppError } from "../../domain/core.ts";
import type { Client } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import { runProcess } from "../sandboxes/process-stream.ts";
import { SILENT_IO, preferAbortReason } from "./connection.ts";
import type { Command, ExecOptions, ExecResult } from "./types.ts";

const SIGKILL = 9;
/** A process in the background may keep the output open after the command was killed. */
const KILL_WAIT_MS = 5_000;
const MAX_OUTPUT_BYTES = 64 * 2 ** 20;

export const toWords = (command: Command): string[] =>
  typeof command === "string" ? ["sh", "-c", command] : [...command];

/** Passes each part of the output to its listener, or keeps the part for the result. */
function collectOutput({ onStdout, onStderr, maxOutputBytes = MAX_OUTPUT_BYTES }: ExecOptions) {
  const parts: Record<"stdout" | "stderr", Uint8Array[]> = { stdout: [], stderr: [] };
  let keptBytes = 0;
  const write: CliIo["write"] = async (bytes, to) => {
    const listener = to === "stderr" ? onStderr : onStdout;
    if (listener !== undefined) {
      await listener(bytes);
      return;
    }
    keptBytes += bytes.length;
    if (keptBytes > maxOutputBytes) {
      const advice = "raise maxOutputBytes, or use onStdout and onStderr";
      throw new AppError(
        "payload_too_large",
        `the command wrote more than ${maxOutputBytes} bytes: ${advice}`,
      );
    }
    parts[to ?? "stdout"].push(bytes);
  };
  return { write, read: (from: keyof typeof parts) => Buffer.concat(parts[from]).toString() };
}

export async function execCommand(
  client: Client,
  sandboxId: string,
  command: Command,
  options: ExecOptions = {},
): Promise<ExecResult> {
  const { input, signal, env, user, working_dir: workdir } = options;
  signal?.throwIfAborted();
  const output = collectOutput(options);
  // The connection outlasts an abort, because the kill needs the process id from the response.
  const [killing, leaving] = [new AbortController(), new AbortController()];
  killing.signal.addEventListener("abort", () =>
    SILENT_IO.clock.after(KILL_WAIT_MS, () => leaving.abort()),
  );
  const forwardSignals = (send: (signal: number) => void) => {
    const kill = () => send(SIGKILL);
    if (killing.signal.aborted) kill();
    killing.signal.addEventListener("abort", kill);
    return () => killing.signal.removeEventListener("abort", kill);
  };
  const io: CliIo = {
    ...SILENT_IO,
    stdin: () => Readable.from([input]),
    async write(bytes, to) {
      if (killing.signal.aborted) return;
      await output.write(bytes, to).catch((error: unknown) => killing.abort(error));
    },
  };
  const abort = () => killing.abort(signal?.reason);
  signal?.addEventListener("abort", abort);
  const exitCode = await runProcess(io, client, {
    sandboxId,
    command: toWords(command),
    env,
    flags: { user, workdir, interactive: input !== undefined },
    forwardSignals,
    signal: leaving.signal,
  })
    .catch(preferAbortReason(killing.signal))
    .finally(() => signal?.removeEventListener("abort", abort));
  killing.signal.throwIfAborted();
  return { exitCode, stdout: output.read("stdout"), stderr: output.read("stderr") };
}
