/** Starts a command in a sandbox, and connects it to this process's input, output and terminal. */
import type { IncomingMessage } from "node:http";
import { Readable } from "node:stream";
import { AppError, type ErrorCode } from "../../domain/core.ts";
import type { ProcessEvent, StartProcessRequest } from "../../domain/index.ts";
import type { Client } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import { readJsonLines } from "../api/json-lines.ts";
import type { ChangeProcessRequest } from "../api/schema.ts";

/** Exit codes of shells for a command killed by a signal begin here. */
export const SIGNALLED = 128;
/** For a command that gets a terminal although this process has none. */
const DEFAULT_SIZE = { columns: 80, rows: 24 };
/** Ctrl-C goes to the command, and must not abort the requests that deliver it. */
export const { signal: NEVER_ABORTED } = new AbortController();

export interface ProcessFlags {
  readonly interactive?: boolean;
  readonly tty?: boolean;
  readonly detach?: boolean;
  readonly user?: string;
  readonly workdir?: string;
}

interface Connection {
  readonly sandboxId: string;
  readonly flags: ProcessFlags;
  /**
   * Called when the command runs, with a function that sends it a signal. Returns a function to
   * call at the end.
   */
  readonly forwardSignals: (send: (signal: number) => void) => () => void;
  /** Disconnects from the command. */
  readonly signal?: AbortSignal;
  /** Replaces standard input. Its end leaves the command's input open for other clients. */
  readonly sharedInput?: () => AsyncIterable<Uint8Array>;
}

export const toProcessFields = (io: CliIo, flags: ProcessFlags) => ({
  user: flags.user,
  working_dir: flags.workdir,
  stdin: flags.interactive,
  terminal: flags.tty === true ? (io.terminal?.size() ?? DEFAULT_SIZE) : undefined,
});

type WantedProcess = Connection & Pick<StartProcessRequest, "command" | "env" | "main">;

/**
 * @returns the command's exit code, or 0 as soon as it runs if it is detached
 * @throws AppError when it cannot be run; sandbox_unavailable when the connection is lost
 */
export async function runProcess(
  io: CliIo,
  client: Client,
  wanted: WantedProcess,
): Promise<number> {
  const { sandboxId, flags, command, env, main, signal } = wanted;
  const body = {
    command,
    env,
    main,
    ...toProcessFields(io, flags),
  };
  const response = await client.stream("POST /v1/sandboxes/{id}/processes", {
    params: { id: sandboxId },
    body,
    silenceMs: 0,
    signal,
  });
  return followProcess(io, client, response, wanted);
}

/** Reads the events of a command until its end. Returns and throws as `runProcess`. */
export async function followProcess(
  io: CliIo,
  client: Client,
  response: IncomingMessage,
  wanted: Connection,
): Promise<number> {
  const { sandboxId, flags } = wanted;
  const leave: (() => void)[] = [];
  let cause: unknown;
  try {
    for await (const event of readJsonLines<ProcessEvent>(response)) {
      const { started, stdout, stderr, error, exited } = event;
      if (started !== undefined && flags.detach === true) return 0;
      if (started !== undefined)
        leave.push(...attach(io, client, { id: sandboxId, pid: started.pid }, wanted));
      if (stdout !== undefined) await io.write(Buffer.from(stdout, "base64"));
      if (stderr !== undefined) await io.write(Buffer.from(stderr, "base64"), "stderr");
      if (error !== undefined) throw new AppError(error.code as ErrorCode, error.detail);
      if (exited !== undefined)
        return exited.signal === 0 ? exited.code : SIGNALLED + exited.signal;
    }
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ECONNRESET") throw error;
    cause = error;
  } finally {
    for (const end of leave) end();
  }
  const text = `the connection to sandbox ${sandboxId} was lost`;
  throw new AppError("sandbox_unavailable", text, { cause });
}

/** Passes on input, signals and the terminal's size. Returns the cleanup functions. */
function attach(
  io: CliIo,
  client: Client,
  params: { id: string; pid: number },
  { flags, forwardSignals, sharedInput }: Connection,
): (() => void)[] {
  const signal = NEVER_ABORTED;
  const change = (body: ChangeProcessRequest) =>
    void client
      .call("PUT /v1/sandboxes/{id}/processes/{pid}", { params, body, signal })
      .catch(() => undefined);
  const leave = [forwardSignals((number) => change({ signal: number }))];
  const { terminal } = io;
  if (flags.tty === true && terminal !== undefined) {
    leave.push(terminal.onResize(() => change({ terminal: terminal.size() })));
    if (flags.interactive === true) leave.push(terminal.raw());
  }
  if (flags.interactive === true) {
    const stream = Readable.from(sharedInput?.() ?? io.stdin());
    const headers = { "content-type": "application/octet-stream" };
    const query = { end: sharedInput === undefined };
    client
      .call("POST /v1/sandboxes/{id}/processes/{pid}/input", {
        params,
        query,
        stream,
        headers,
        signal,
        silenceMs: 0,
      })
      // The command may exit before its input ends.
      .catch(() => undefined);
    leave.push(() => stream.destroy());
  }
  return leave;
}
