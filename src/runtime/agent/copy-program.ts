/** Runs native/guest/copy-files, which the host brings along, so that any agent will do. */
import { createHash } from "node:crypto";
import { AppError, decodeFileName, isAppError } from "../../domain/index.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { fileError } from "./errors.ts";
import { tryOpen, workOn, writeBytes } from "./file-work.ts";
import { startCommand } from "./guest-commands.ts";
import { readGuestProgram } from "./guest-programs.ts";
import type { GuestStream } from "./guest-stream.ts";

const ROOT = { name: "root", uid: 0, gid: 0, groups: [], home: "/" };
/** Every guest has this folder in its memory, and only root may create files there. */
const PATH_PREFIX = "/dev/.copy-files-";
/** Holds the longest path. */
const MAX_ERROR_BYTES = 8_192;
/** The codes with which `env` says that its program could not be run, or is missing. */
const NOT_RUN = { refused: 126, missing: 127 } as const;
/** A file can't run while it is open for writing, as it is in processes that the agent forks. */
const RETRY = { attempts: 200, ms: 50 } as const;

/** Explains a failure at a path, which is blank for the path in the program's arguments. */
type Explain = (errno: number, path: string) => AppError;

export interface CopyRun {
  readonly stream: GuestStream;
  /** Throws after a failure of the program. */
  readonly output: AsyncGenerator<Uint8Array, void>;
}

const installations = new WeakMap<AgentConnection, Promise<string>>();

/** The name has the program's digest, because a saved guest may have another build of it. */
async function install(connection: AgentConnection): Promise<string> {
  const program = await readGuestProgram(connection, "copy-files");
  const path = PATH_PREFIX + createHash("sha256").update(program).digest("hex").slice(0, 8);
  if ((await tryOpen(connection, path)) === 0) return path;
  const partial = PATH_PREFIX + connection.random.uuid();
  const error =
    (await writeBytes(connection, partial, program, { mode: 0o700 })) ||
    (await workOn(connection, "m", partial, { rest: [path] })).error;
  if (error === 0) return path;
  await workOn(connection, "r", partial);
  throw new AppError("file_failed", fileError(path, error).message);
}

/** As a tool, the program is outside a container's limits, and works while that is frozen. */
async function start(connection: AgentConnection, args: readonly string[]): Promise<GuestStream> {
  const installation = installations.get(connection) ?? install(connection);
  installations.set(connection, installation);
  const program = await installation.catch((error: unknown) => {
    installations.delete(connection);
    throw error;
  });
  const argv = [program, ...args];
  const command = { argv, env: [], user: "", account: ROOT, workingDir: "/", hasInput: true };
  const asTool = { ...command, argv: ["env", ...argv] };
  const { stream } = await startCommand(connection, asTool, { tool: true }).catch(
    (error: unknown) => {
      // The guests of an exec driver need not have busybox.
      if (!isAppError(error, "command_not_executable")) throw error;
      return startCommand(connection, command);
    },
  );
  return stream;
}

async function* readOutput(stream: GuestStream, explain: Explain): CopyRun["output"] {
  const output = stream.output();
  let errorBytes = Buffer.alloc(0);
  let next = await output.next();
  for (; next.done !== true; next = await output.next()) {
    if (next.value.from === "output") yield next.value.bytes;
    else errorBytes = Buffer.concat([errorBytes, next.value.bytes]).subarray(0, MAX_ERROR_BYTES);
  }
  const { code, signal, error } = next.value;
  if (code === 0 && signal === 0 && error === 0) return;
  const errors = decodeFileName(errorBytes);
  const [, errno, path = ""] = /^(\d+) (.*)$/s.exec(errors) ?? [];
  if (errno !== undefined) throw explain(Number(errno), path);
  const why = errors.trim() || (signal === 0 ? `exit code ${code}` : `signal ${signal}`);
  throw new AppError("file_failed", `the copy has failed in the sandbox: ${why}`, {
    meta: { exit_code: code },
  });
}

/** Resolves when the program has accepted its arguments. */
export async function runCopyProgram(
  connection: AgentConnection,
  args: readonly string[],
  explain: Explain,
): Promise<CopyRun> {
  for (let attempt = 1; ; attempt++) {
    try {
      const stream = await start(connection, args);
      const rest = readOutput(stream, explain);
      const first = (await rest.next()).value ?? Buffer.alloc(0);
      async function* output(): CopyRun["output"] {
        if (first.length > 1) yield first.subarray(1);
        yield* rest;
      }
      return { stream, output: output() };
    } catch (error) {
      const code = isAppError(error) ? error.meta["exit_code"] : undefined;
      if (code === NOT_RUN.missing) installations.delete(connection);
      else if (code !== NOT_RUN.refused) throw error;
      if (attempt === RETRY.attempts) throw error;
    }
    await connection.clock.sleep(RETRY.ms);
  }
}
