/** Starts processes in a guest as container engines do: user, home, path and folder. */
import {
  assertCommandSize,
  findUser,
  type GuestCommand,
  type GuestUser,
} from "../../domain/index.ts";
import { fileError, startError } from "./errors.ts";
import { tryOpen, workOn } from "./file-work.ts";
import { FRAME_BYTES, REQUEST, encode, texts } from "./frames.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { numberAt, type GuestStream } from "./guest-stream.ts";
import { startLongCommand } from "./long-command.ts";
import { noteFor } from "./process-note.ts";
import { resolvePath } from "./protected-links.ts";
import { agentCan } from "../old-guests/index.ts";

const PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const FLAG = { input: 1, terminal: 2, main: 4, tool: 8, service: 16, command: 32 } as const;
/** An agent without containers ignores these flags. */
const CONTAINER_FLAG = { begins: 64, init: 128, joins: 4_096 } as const;
/** The key of an attachment follows the flags. */
const ATTACHED_FLAG = 8_192;
const TIMEOUT_FLAG = 1 << 20;
const FOLDER_MODE = 0o755;
const EXISTS = 17;
const IS_FOLDER = 21;
/** A frame keeps this much for the note, whose shortest form has a process's tag and timeout. */
const MIN_NOTE_BYTES = 4_096;
const MAX_DESCRIPTION_BYTES = FRAME_BYTES - MIN_NOTE_BYTES;

/** Reads a small file of the guest. Blank when there is none. */
export async function readText(connection: AgentConnection, path: string): Promise<string> {
  const file = connection.open(REQUEST.open, 0, 0, 0, 0, 0n, path);
  const { bytes, end } = await file.collect(4 * 1_048_576);
  return end.error === 0 ? bytes.toString() : "";
}

export async function resolveUser(connection: AgentConnection, wanted: string): Promise<GuestUser> {
  const [passwd, group] = await Promise.all(
    ["/etc/passwd", "/etc/group"].map((path) => readText(connection, path)),
  );
  return findUser(wanted, passwd ?? "", group ?? "");
}

/**
 * Creates the folder with its parents unless it exists.
 * @returns false when it existed
 * @throws AppError file_failed
 */
export async function makeFolder(
  connection: AgentConnection,
  path: string,
  user?: GuestUser,
): Promise<boolean> {
  const ids = user === undefined ? {} : { uid: user.uid, gid: user.gid };
  const make = async (folder: string): Promise<boolean> => {
    const { error } = await workOn(connection, "f", folder, { number: FOLDER_MODE, ...ids });
    if (error !== 0 && error !== EXISTS) throw fileError(path, error);
    return error === 0;
  };
  if ((await tryOpen(connection, path)) === IS_FOLDER) return false;
  if (await make(path)) return true;
  // The agent gives the same response when it stops at a protected link on the way.
  if ((await workOn(connection, "e", path)).error === 0) return false;
  return make(await resolvePath(connection, path));
}

/** Completes the environment; values of the command itself come last and win. */
function buildEnvironment(
  { env, terminal }: GuestCommand,
  user: GuestUser,
  defaults: readonly string[],
): string[] {
  const all = new Map<string, string>();
  const own = [PATH, `HOME=${user.home}`, ...(terminal === undefined ? [] : ["TERM=xterm"])];
  for (const pair of [...own, ...defaults, ...env]) {
    const at = pair.indexOf("=");
    if (at > 0) all.set(pair.slice(0, at), pair.slice(at + 1));
  }
  return [...all].map(([key, value]) => `${key}=${value}`);
}

export interface Started {
  readonly stream: GuestStream;
  readonly pid: number;
  /** See `Note.deadline`. */
  readonly deadline?: number;
}

/** Returns the timeout as a flag and numbers for the agent, or else as a deadline for the host. */
function planTimeout(connection: AgentConnection, { timeoutMs }: GuestCommand) {
  if (timeoutMs === undefined) return { flag: 0, numbers: [] };
  const deadline = connection.clock.now() + timeoutMs;
  if (!agentCan(connection, "enforceTimeouts")) return { flag: 0, numbers: [], deadline };
  return { flag: TIMEOUT_FLAG, numbers: [timeoutMs, deadline].map((ms) => BigInt(Math.ceil(ms))) };
}

/**
 * @param options.main it is the sandbox's command: the sandbox ends with it, and its output is the
 *   log
 * @param options.tool the first word names a part of busybox, which need not be in the image
 * @param options.inContainer the tool sees the container's processes, as other commands do
 * @param options.service the template starts it, so it outlasts commands when memory runs out
 * @throws AppError command_not_found, command_not_executable, invalid_request
 */
export async function startCommand(
  connection: AgentConnection,
  command: GuestCommand,
  options: { main?: boolean; tool?: boolean; inContainer?: boolean; service?: boolean } = {},
): Promise<Started> {
  const user = command.account ?? (await resolveUser(connection, command.user));
  const { argv, workingDir, terminal } = command;
  const begun = command.isMain === true ? command.container : undefined;
  // As in docker, so that a set-group-ID program does not drop the primary group.
  const groups = [...new Set([...(command.container ? [user.gid] : []), ...user.groups])];
  for (const name of command.groups ?? [])
    groups.push((await resolveUser(connection, `0:${name}`)).gid);
  const key = agentCan(connection, "keepAttachments") ? command.attachmentKey : undefined;
  const timeout = planTimeout(connection, command);
  const flags =
    timeout.flag |
    (key === undefined ? 0 : ATTACHED_FLAG) |
    (command.hasInput === true ? FLAG.input : 0) |
    (terminal === undefined ? 0 : FLAG.terminal) |
    (options.main === true ? FLAG.main : 0) |
    (options.tool === true ? FLAG.tool : 0) |
    (command.isMain === true ? FLAG.command : 0) |
    (begun === undefined ? 0 : CONTAINER_FLAG.begins) |
    (begun?.init === true ? CONTAINER_FLAG.init : 0) |
    (options.inContainer === true ? CONTAINER_FLAG.joins : 0) |
    (options.service === true ? FLAG.service : 0);
  const describe = (startFlags: number, words: readonly string[], variables: readonly string[]) =>
    encode(
      ...[startFlags, Buffer.from((startFlags & ATTACHED_FLAG && key) || "", "hex")],
      ...[user.uid, user.gid, terminal?.columns ?? 0, terminal?.rows ?? 0],
      ...[groups.length, ...groups, workingDir || "/"],
      ...[...texts(words), ...texts(variables)],
      ...((startFlags & TIMEOUT_FLAG) === 0 ? [] : timeout.numbers),
    );
  const start = async (description: Buffer): Promise<GuestStream> => {
    const note = noteFor(command, FRAME_BYTES - description.length, timeout.deadline);
    const stream = connection.open(REQUEST.start, description, Buffer.from(note));
    await stream.started;
    if (command.isMain === true) connection.noteCommandStart();
    return stream;
  };
  const env = buildEnvironment(command, user, connection.defaultVariables);
  assertCommandSize(argv, env);
  const startAnyLength = (): Promise<GuestStream> => {
    const capacity = MAX_DESCRIPTION_BYTES - describe(flags, [], []).length;
    const bytes = [...argv, ...env].reduce((sum, text) => sum + Buffer.byteLength(text) + 1, 0);
    if (bytes <= capacity) return start(describe(flags, argv, env));
    // Only the agent can start a tool, which needs none of the sandbox's variables.
    if (options.tool === true) return start(describe(flags, argv, [PATH]));
    return startLongCommand(
      connection,
      { argv, env, user },
      {
        asHelper: (words) => start(describe(0, words, [])),
        asCommand: (words) => start(describe(flags, words, [])),
      },
    );
  };
  try {
    const stream = await startAnyLength();
    // The output goes to the attachment.
    if (key !== undefined) stream.forget();
    return { stream, pid: numberAt(await stream.started, 0), deadline: timeout.deadline };
  } catch (error) {
    throw startError(error, argv[0] ?? "", workingDir);
  }
}
