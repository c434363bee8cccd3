/** `process.Process`: starts commands, streams their output, and takes their input. */
import { posix } from "node:path";
import {
  isAppError,
  withTimeLimit,
  type GuestCommand,
  type GuestProcess,
  type OutputReader,
  type ProcessEnd,
} from "../../../domain/index.ts";
import type { EventOptions } from "../../../formats/envd/process-events.ts";
import { isDirect } from "../../../system/threads/lent-connection.ts";
import { parse, readMessages, readTimeout } from "./connect.ts";
import { RpcError } from "./errors.ts";
import type { GuestCall, StreamCall } from "./guest-call.ts";
import { closeInput, sendInput, type KnownProcess } from "./known-processes.ts";
import {
  processSchema,
  sendInputSchema,
  signalSchema,
  startSchema,
  streamInputSchema,
  updateSchema,
  type ProcessNote,
  type StartMessage,
} from "./messages.ts";
import { basicUser, pathFor, findUser, type CallUser } from "./user.ts";

/** Names that clients compare with. Others are given by their number. */
const SIGNAL_NAMES: Readonly<Record<number, string>> = {
  1: "hangup",
  2: "interrupt",
  3: "quit",
  4: "illegal instruction",
  6: "aborted",
  7: "bus error",
  8: "floating point exception",
  9: "killed",
  10: "user defined signal 1",
  11: "segmentation fault",
  12: "user defined signal 2",
  13: "broken pipe",
  14: "alarm clock",
  15: "terminated",
};

function toEndEvent({ code, signal }: ProcessEnd): object {
  const status =
    signal === 0 ? `exit status ${code}` : `signal: ${SIGNAL_NAMES[signal] ?? `signal ${signal}`}`;
  const isGood = signal === 0 && code === 0;
  const exitCode = signal === 0 ? code : -1;
  return { exitCode, exited: signal === 0, status, ...(isGood ? {} : { error: status }) };
}

/** Longest wait for the first output of a new terminal's shell. */
const MAX_PROMPT_WAIT_MS = 5_000;
/** The process's worker writes any further output. For less, lending costs more than it saves. */
const MAX_OWN_PARTS = 4;

/**
 * Sends what the process writes from now on, as fast as the client reads.
 * @param waitMs how long the start event waits for the first output
 */
async function follow(known: KnownProcess, { stream, clock }: StreamCall, waitMs = 0) {
  const { process, note, end } = known;
  // E2B's clients expect a pause to end the stream, and connect to the process again.
  const output = process.output({ untilPause: true });
  stream.gone.addEventListener("abort", () => output.leave(), { once: true });
  let first = waitMs > 0 ? output.next() : undefined;
  if (first !== undefined) await withTimeLimit(Promise.allSettled([first]), { clock, ms: waitMs });
  await stream.send({ event: { start: { pid: process.pid } } });
  try {
    for (let parts = 0; end === undefined && !stream.gone.aborted; parts++) {
      if (parts === MAX_OWN_PARTS && isDirect<OutputReader, EventOptions>(output)) {
        const format = note.pty === true ? "envd-terminal" : "envd";
        await stream.lend((connection, aliveMs) => output.writeTo(connection, { format, aliveMs }));
      }
      const next = await (first ?? output.next());
      first = undefined;
      if (next.done === true) break;
      const { from, bytes } = next.value;
      const data = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("base64");
      await stream.send({ event: { data: { [note.pty === true ? "pty" : from]: data } } });
    }
    const over = end ?? (await process.ended);
    if (over?.timed_out === true)
      throw new RpcError("deadline_exceeded", "the process ran past its time");
    if (over !== undefined) await stream.send({ event: { end: toEndEvent(over) } });
  } catch (error) {
    if (!stream.gone.aborted) throw error;
  } finally {
    output.leave();
  }
}

const e2bVariables = (id: string, template: string): string[] => [
  "E2B_SANDBOX=true",
  `E2B_SANDBOX_ID=${id}`,
  `E2B_TEMPLATE_ID=${template}`,
];

function toGuestCommand(
  { sandbox, defaults }: GuestCall,
  { process, pty, stdin, tag }: StartMessage,
  { user, timeoutMs }: { readonly user: CallUser; readonly timeoutMs: number | undefined },
): GuestCommand & { note: ProcessNote } {
  const { cmd, args, envs, cwd } = process;
  const isTerminal = pty != null;
  const note: ProcessNote = {
    config: { cmd, args, envs, ...(cwd == null ? {} : { cwd }) },
    ...(tag == null ? {} : { tag }),
    ...(isTerminal ? { pty: true } : {}),
    stdin: stdin ?? true,
  };
  const names = user.name === "" ? [] : [`USER=${user.name}`, `LOGNAME=${user.name}`];
  const own = Object.entries(envs).map(([key, value]) => `${key}=${value}`);
  const { cols = 80, rows = 24 } = pty?.size ?? {};
  return {
    argv: [cmd, ...args],
    env: [
      ...names,
      ...e2bVariables(sandbox.sandbox_id, sandbox.template_id),
      ...[...defaults.env, ...own],
    ],
    user: user.wanted,
    account: user,
    workingDir: pathFor(cwd ?? "", user),
    timeoutMs,
    hasInput: stdin ?? true,
    ...(isTerminal ? { terminal: { columns: cols, rows } } : {}),
    notes: [note, { ...note, config: { cmd, args: [], envs: {} } }],
    note,
  };
}

/**
 * Clients start everything with bash, which small images do not have, and in a folder that need not
 * exist unless they name it.
 */
async function startWith(call: GuestCall, command: GuestCommand, isGiven: boolean) {
  const { access } = call;
  const attempt = async (wanted: GuestCommand): Promise<GuestProcess> => {
    try {
      return await access.start(wanted);
    } catch (error) {
      const [program = "", ...argv] = wanted.argv;
      if (isAppError(error, "command_not_found") && posix.basename(program) === "bash") {
        return attempt({ ...wanted, argv: ["/bin/sh", ...argv] });
      }
      const isFolder = isAppError(error, "invalid_request") && wanted.workingDir !== "/";
      if (!isFolder || isGiven) throw error;
      const found = await access.stat(wanted.workingDir).catch(() => undefined);
      if (found?.type === "folder") throw error;
      return attempt({ ...wanted, workingDir: "/" });
    }
  };
  return attempt(command);
}

async function start(call: StreamCall, message: unknown): Promise<KnownProcess> {
  const wanted = parse(startSchema, message);
  const { access, defaults, request } = call;
  const user = await findUser(access, defaults, basicUser(request));
  const timeoutMs = readTimeout(request);
  const { note, ...command } = toGuestCommand(call, wanted, { user, timeoutMs });
  const process = await startWith(call, command, (wanted.process.cwd ?? "") !== "");
  return call.state.processes.add(process, note);
}

const SIGNALS: Readonly<Record<string, number>> = {
  SIGNAL_SIGKILL: 9,
  SIGNAL_SIGTERM: 15,
  9: 9,
  15: 15,
};

/** Takes input for one process while it arrives, for as long as the client wants. */
async function streamInput(call: StreamCall): Promise<void> {
  let known: KnownProcess | undefined;
  for await (const message of readMessages(call.request)) {
    const { start: named, data } = parse(streamInputSchema, message);
    if (named != null) known = call.state.processes.find(named.process);
    if (data == null) continue;
    if (known === undefined) throw new RpcError("invalid_argument", "the first message is start");
    await sendInput(known, data.input);
  }
  await call.stream.send({});
}

export const processStreams: Readonly<
  Record<string, (call: StreamCall, message: unknown) => Promise<void>>
> = {
  StreamInput: streamInput,
  Start: async (call, message) => {
    const known = await start(call, message);
    // Clients type at once and expect a quick response, so the shell must have read its profile.
    const isShell = known.note.pty === true && known.note.config.args.includes("-i");
    await follow(known, call, isShell ? MAX_PROMPT_WAIT_MS : 0);
  },
  Connect: async (call, message) => {
    const { process } = parse(processSchema, message);
    await follow(call.state.processes.find(process, { ended: true }), call);
  },
};

type Unary = (call: GuestCall, message: unknown) => Promise<object> | object;

export const processCalls: Readonly<Record<string, Unary>> = {
  List: ({ state }) => ({
    processes: state.processes.running().map(({ process, note }) => ({
      pid: process.pid,
      config: note.config,
      ...(note.tag === undefined ? {} : { tag: note.tag }),
    })),
  }),
  SendInput: async ({ state }, message) => {
    const { process, input } = parse(sendInputSchema, message);
    await sendInput(state.processes.find(process), input);
    return {};
  },
  CloseStdin: ({ state }, message) => {
    closeInput(state.processes.find(parse(processSchema, message).process));
    return {};
  },
  Update: ({ state }, message) => {
    const { process, pty } = parse(updateSchema, message);
    const found = state.processes.find(process);
    if (pty?.size != null) {
      if (found.note.pty !== true) {
        throw new RpcError("failed_precondition", "the process has no terminal");
      }
      found.process.resize({ columns: pty.size.cols, rows: pty.size.rows });
    }
    return {};
  },
  SendSignal: async ({ state }, message) => {
    const { process, signal } = parse(signalSchema, message);
    const number = SIGNALS[String(signal ?? "")];
    if (number === undefined) throw new RpcError("unimplemented", "only SIGKILL and SIGTERM");
    const found = state.processes.find(process).process;
    if (number === SIGNALS["SIGNAL_SIGKILL"]) await found.kill();
    else found.signal(number, { group: true });
    return {};
  },
};
