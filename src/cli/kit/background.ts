/** Runs a command of this program as a process that outlives its caller. */
import { spawn } from "node:child_process";
import { fstatSync, statSync } from "node:fs";
import { constants, open, readFile } from "node:fs/promises";
import type { Client } from "../../client/api/client.ts";
import type { CliIo } from "../../client/api/io.ts";

/** Gives a process the client's daemon and token. Others could read its arguments. */
export const toClientEnvironment = (io: CliIo, { target }: Client) => ({
  ...io.env,
  TEMPLATECENTER_SERVER: target.socketPath === undefined ? target.origin : "",
  TEMPLATECENTER_TOKEN: target.token,
  TEMPLATECENTER_DATA_DIR: target.dataDir,
});

/** The words of this process, for a command that has `--detach`. */
export const withoutDetach = (): string[] =>
  process.argv.slice(2).filter((word) => word !== "--detach");

/** Reports whether this process writes its standard error to that file, as a background one does. */
export function isLoggingTo(logPath: string): boolean {
  const [own, log] = [fstatSync(2), statSync(logPath, { throwIfNoEntry: false })];
  return own.ino === log?.ino && own.dev === log.dev;
}

/** @param options.isPrivate the log may be in a shared folder, and the caller reads the output */
export async function startInBackground(
  words: readonly string[],
  logPath: string,
  { isPrivate = false, env = process.env, cwd = undefined as string | undefined } = {},
) {
  const { O_WRONLY, O_CREAT, O_APPEND, O_NOFOLLOW } = constants;
  const log = await open(
    logPath,
    O_WRONLY | O_CREAT | O_APPEND | (isPrivate ? O_NOFOLLOW : 0),
    0o600,
  );
  const { size: logStart } = await log.stat();
  const child = spawn(
    process.execPath,
    [...process.execArgv, ...process.argv.slice(1, 2), ...words],
    { detached: true, env, cwd, stdio: ["ignore", isPrivate ? "pipe" : log.fd, log.fd] },
  );
  child.on("error", () => undefined).unref();
  await log.close();
  return { child, readLog: async () => (await readFile(logPath)).subarray(logStart).toString() };
}
