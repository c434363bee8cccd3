/** The calls on a running command. */
import { setImmediate as nextTurn } from "node:timers/promises";
import {
  AppError,
  errorText,
  findSignalNumber,
  invalidField,
  withTimeLimit,
} from "../../domain/core.ts";
import { realClock as clock } from "../../system/clock.ts";
import type { ProcessOptions, RemoteProcess } from "../sandboxes/processes/remote-process.ts";
import { onAbort } from "./connection.ts";
import { readContent } from "./content.ts";
import { CommandOutput } from "./output.ts";
import type { AttachOptions, ExecResult, Process } from "./types.ts";
import { BY_DAEMON, NO_OPTIONS, withOptionChecks } from "./unknown-options.ts";

/** An aborted call rejects after this time even if the daemon is away. The kill is still tried. */
const KILL_WAIT_MS = 5_000;

type Input = ReturnType<typeof readContent>;

interface Following {
  readonly isBackground: boolean;
  /** The input stays open for `write`. */
  readonly takesInput: boolean;
  readonly input?: Input | undefined;
}

/** Keeps the order of writes that the program does not await. */
function createInputQueue(remote: RemoteProcess) {
  let last: Promise<unknown> = Promise.resolve();
  let isOver = false;
  let isWhole = true;
  void remote.ended.catch(() => undefined).then(() => (isOver = true));
  const add = (step: () => Promise<void> | void): Promise<void> => {
    const done = last.then(step);
    last = done.catch(() => (isWhole = false));
    return done;
  };
  const send = async (input: Input): Promise<void> => {
    for await (const bytes of input instanceof Uint8Array ? [input] : input) {
      await remote.write(bytes);
      if (isOver) return;
    }
  };
  return {
    write: (input: Input) => add(() => send(input)),
    end: () => add(() => remote.endInput()),
    /** Resolves when the writes so far are over, with whether all of them have succeeded. */
    settle: () => last.then(() => isWhole),
  };
}

/** @throws AppError if the command may still run */
async function killAfterFailure(opening: Promise<RemoteProcess>, cause: unknown): Promise<void> {
  const kill = (remote: RemoteProcess) =>
    remote.kill().finally(() => void remote.disconnect().catch(() => undefined));
  // A command whose start has failed needs no kill.
  const killing = opening.then(kill, () => undefined);
  const toError = () => new Error(`no response within ${KILL_WAIT_MS / 1_000} s`);
  await withTimeLimit(killing, { clock, ms: KILL_WAIT_MS, toError }).catch((error: unknown) => {
    const text = `the command may still run, because it could not be killed: ${errorText(error)}`;
    throw new AppError("sandbox_unavailable", text, { cause });
  });
}

/** An abort, or a failure of a listener or of the input's source, kills the command. */
export async function followProcess(
  open: (listeners: ProcessOptions) => Promise<RemoteProcess>,
  options: AttachOptions,
  { isBackground, takesInput, input }: Following,
): Promise<Process> {
  const { signal } = options;
  signal?.throwIfAborted();
  const output = new CommandOutput(options, isBackground ? "truncate" : "fail");
  const failure = new AbortController();
  const fail = (error: unknown) => failure.abort(error);
  let firstTurn: Promise<void> | undefined;
  // The start outlasts an abort, because the kill needs the process id.
  const opening = open({
    async onOutput(source, bytes) {
      // A listener may use the process that `spawn` is about to return.
      if (isBackground) await (firstTurn ??= nextTurn());
      if (!failure.signal.aborted) await output.write(source, bytes).catch(fail);
    },
  });
  const failed = new Promise<void>((resolve) => onAbort(failure.signal, resolve)).then(async () => {
    await killAfterFailure(opening, failure.signal.reason);
    throw failure.signal.reason;
  });
  const unlessFailed = <T>(work: Promise<T>): Promise<T> =>
    Promise.race([work, failed]).finally(() => (failure.signal.aborted ? failed : undefined));
  const stopListening = onAbort(signal, () => fail(signal?.reason));
  const ended = unlessFailed(opening.then((remote) => remote.ended))
    .finally(stopListening)
    .then(async ({ exitCode, timedOut }): Promise<ExecResult> => {
      await output.end();
      return {
        exitCode,
        stdout: output.read("stdout"),
        stderr: output.read("stderr"),
        ...(timedOut && { timedOut }),
        ...(output.isTruncated && { truncated: true }),
      };
    });
  // A program need not wait for a command in the background.
  ended.catch(() => undefined);

  const remote = await unlessFailed(opening);
  const queue = createInputQueue(remote);
  let isDisconnected = false;
  let feeding: Promise<unknown> = Promise.resolve();
  if (input !== undefined) {
    // After a failure the input stays open, or the command would take a part of it for the whole.
    feeding = queue
      .write(input)
      .then(() => (takesInput ? undefined : queue.end()))
      .catch((error: unknown) => isDisconnected || fail(error));
  }
  const process: Process = {
    pid: remote.pid,
    get stdout() {
      return output.read("stdout");
    },
    get stderr() {
      return output.read("stderr");
    },
    wait: () => ended,
    async write(content) {
      if (!takesInput)
        throw new AppError(
          "invalid_request",
          "the command takes no input: spawn it with stdin: true",
        );
      await queue.write(readContent(content, "/input"));
    },
    endInput: queue.end,
    async signal(name) {
      const number = findSignalNumber(String(name));
      if (number === undefined)
        throw invalidField("/signal", "must be a name such as SIGINT, or its number");
      await remote.signal(number);
    },
    resize: (size) => remote.resize(size),
    kill: () => remote.kill(),
    async disconnect() {
      isDisconnected = true;
      await remote.disconnect(
        new AppError("wrong_status", `process ${remote.pid} was disconnected: attach to it again`),
        // `input`, and writes that the program has not awaited, come first.
        feeding.then(queue.settle),
      );
    },
  };
  return withOptionChecks("process", process, {
    wait: NO_OPTIONS,
    write: [1, []],
    endInput: NO_OPTIONS,
    signal: [1, []],
    resize: BY_DAEMON,
    kill: NO_OPTIONS,
    disconnect: NO_OPTIONS,
  });
}
