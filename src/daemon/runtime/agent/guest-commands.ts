/** Starts processes in a guest as container engines do: user, home, path and folder. */
import type { GuestCommand, GuestUser } from "../../../domain/index.ts";
import { fileError, startError } from "./errors.ts";
import { REQUEST, texts, type Part } from "./frames.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { numberAt, type GuestStream } from "./guest-stream.ts";
import { findUser } from "./guest-users.ts";

const PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const FLAG = { input: 1, terminal: 2, main: 4, tool: 8, service: 16, command: 32 } as const;
const FOLDER_MODE = 0o755;
const EXISTS = 17;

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

/** Runs an operation on files. Returns the guest's error number, 0 for none, and its response. */
export async function workOn(
  connection: AgentConnection,
  what: string,
  path: string,
  { number = 0, uid = 0, gid = 0, rest = [] as readonly Part[] } = {},
): Promise<{ error: number; bytes: Buffer }> {
  const payload = [what.charCodeAt(0), number, uid, gid, path, ...rest];
  const { bytes, end } = await connection.open(REQUEST.fileWork, ...payload).collect();
  return { error: end.error || end.code, bytes };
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
  const { error } = await workOn(connection, "f", path, { number: FOLDER_MODE, ...ids });
  if (error !== 0 && error !== EXISTS) throw fileError(path, error);
  return error === 0;
}

/** Completes the environment; values of the command itself come last and win. */
function buildEnvironment({ env, terminal }: GuestCommand, user: GuestUser): string[] {
  const all = new Map<string, string>();
  const own = [PATH, `HOME=${user.home}`, ...(terminal === undefined ? [] : ["TERM=xterm"])];
  for (const pair of [...own, ...env]) {
    const at = pair.indexOf("=");
    if (at > 0) all.set(pair.slice(0, at), pair.slice(at + 1));
  }
  return [...all].map(([key, value]) => `${key}=${value}`);
}

export interface Started {
  readonly stream: GuestStream;
  readonly pid: number;
}

/**
 * @param options.main it is the sandbox's command: the sandbox ends with it, and its output is the
 *   log
 * @param options.tool the first word names a part of busybox, which need not be in the image
 * @param options.service the template starts it, so it outlasts commands when memory runs out
 * @throws AppError command_not_found, command_not_executable, invalid_request
 */
export async function startCommand(
  connection: AgentConnection,
  command: GuestCommand,
  options: { main?: boolean; tool?: boolean; service?: boolean; note?: string } = {},
): Promise<Started> {
  const user = command.account ?? (await resolveUser(connection, command.user));
  const { argv, workingDir, terminal } = command;
  const flags =
    (command.hasInput === true ? FLAG.input : 0) |
    (terminal === undefined ? 0 : FLAG.terminal) |
    (options.main === true ? FLAG.main : 0) |
    (options.tool === true ? FLAG.tool : 0) |
    (command.isMain === true ? FLAG.command : 0) |
    (options.service === true ? FLAG.service : 0);
  const stream = connection.open(
    REQUEST.start,
    ...[flags, user.uid, user.gid, terminal?.columns ?? 0, terminal?.rows ?? 0],
    ...[user.groups.length, ...user.groups, workingDir || "/"],
    ...[...texts(argv), ...texts(buildEnvironment(command, user))],
    Buffer.from(options.note ?? JSON.stringify({ command: argv })),
  );
  try {
    return { stream, pid: numberAt(await stream.started, 0) };
  } catch (error) {
    throw startError(error, argv[0] ?? "", workingDir);
  }
}
