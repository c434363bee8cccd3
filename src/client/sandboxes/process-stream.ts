/** Starts a command in a sandbox, and connects it to this process's input, output and terminal. */
import { errorText } from "../../domain/core.ts";
import type { StartProcessRequest } from "../../domain/index.ts";
import type { Client } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import {
  type ProcessOptions,
  type RemoteProcess,
  startProcess,
} from "./processes/remote-process.ts";

/** For a command that gets a terminal although this process has none. */
const DEFAULT_SIZE = { columns: 80, rows: 24 };
/** A shorter interruption is not worth a message. */
const RECONNECT_NOTICE_MS = 3_000;

export interface ProcessFlags {
  readonly interactive?: boolean;
  readonly tty?: boolean;
  readonly detach?: boolean;
  readonly user?: string;
  readonly workdir?: string;
}

interface Connection {
  readonly flags: ProcessFlags;
  /**
   * Called when the command runs, with a function that sends it a signal. Returns a function to
   * call at the end.
   */
  readonly forwardSignals: (send: (signal: number) => void) => () => void;
  /** Replaces standard input. Its end leaves the command's input open for other clients. */
  readonly sharedInput?: () => AsyncIterable<Uint8Array>;
}

export const toProcessFields = (io: CliIo, flags: ProcessFlags) => ({
  user: flags.user,
  working_dir: flags.workdir,
  stdin: flags.interactive,
  terminal: flags.tty === true ? (io.terminal?.size() ?? DEFAULT_SIZE) : undefined,
});

/** The terminal may be in raw mode, where a line feed does not return the cursor. */
const warn = (io: CliIo, text: string): void =>
  io.err([`warning: ${text}`, { control: io.isTty ? "\r\n" : "\n" }]);

export const toProcessOptions = (io: CliIo, signal: AbortSignal | undefined): ProcessOptions => ({
  signal,
  onOutput: (source, bytes) => io.write(bytes, source === "stderr" ? source : undefined),
  onReconnect(settled) {
    // A script gets nothing but the command's own errors.
    if (!io.isTty) return;
    const text = "the connection to the sandbox was lost; reconnecting";
    const timer = io.clock.after(RECONNECT_NOTICE_MS, () => warn(io, text));
    void settled.then(() => timer.cancel());
  },
});

interface WantedProcess extends Connection, Pick<StartProcessRequest, "command" | "env" | "main"> {
  readonly sandboxId: string;
  /** Disconnects from the command. */
  readonly signal?: AbortSignal;
}

/**
 * @returns the command's exit code, or 0 as soon as it runs if it is detached
 * @throws AppError when it cannot be run; sandbox_unavailable when its end is unknown
 */
export async function runProcess(
  io: CliIo,
  client: Client,
  wanted: WantedProcess,
): Promise<number> {
  const { sandboxId, flags, command, env, main, signal } = wanted;
  const request = { command, env, main, ...toProcessFields(io, flags) };
  const options = flags.detach === true ? { signal } : toProcessOptions(io, signal);
  const process = await startProcess({ client, clock: io.clock }, sandboxId, request, options);
  if (flags.detach !== true) return followProcess(io, process, wanted);
  await process.disconnect();
  return 0;
}

/** Passes on input, signals and the terminal's size. Returns and throws as `runProcess`. */
export async function followProcess(
  io: CliIo,
  process: RemoteProcess,
  { flags, forwardSignals, sharedInput }: Connection,
): Promise<number> {
  const warnIfFails = (what: string, sending: Promise<void>): void =>
    void sending.catch((error: unknown) => warn(io, `${what} was not sent: ${errorText(error)}`));
  const cleanups = [forwardSignals((number) => warnIfFails("the signal", process.signal(number)))];
  const { terminal } = io;
  if (flags.tty === true && terminal !== undefined) {
    const resize = () => warnIfFails("the terminal's size", process.resize(terminal.size()));
    cleanups.push(terminal.onResize(resize));
    if (flags.interactive === true) cleanups.push(terminal.raw());
  }
  if (flags.interactive === true)
    void process.feed(sharedInput?.() ?? io.stdin(), { ends: sharedInput === undefined });
  try {
    return (await process.ended).exitCode;
  } finally {
    for (const cleanUp of cleanups) cleanUp();
  }
}
