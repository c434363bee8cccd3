/** Starts commands, and attaches to running ones. */
import { renameFields } from "../../domain/core.ts";
import { realClock as clock } from "../../system/clock.ts";
import type { Client } from "../api/client.ts";
import { attachProcess, startProcess } from "../sandboxes/processes/remote-process.ts";
import { readTimeout, readWorkingDir } from "./aliases.ts";
import { readContent } from "./content.ts";
import { followProcess } from "./process.ts";
import type {
  AttachOptions,
  Command,
  ExecOptions,
  ExecResult,
  Process,
  SpawnOptions,
} from "./types.ts";

const DEFAULT_TERMINAL = { columns: 80, rows: 24 };

export const toWords = (command: Command): string[] =>
  typeof command === "string" ? ["sh", "-c", command] : [...command];

export async function spawnCommand(
  client: Client,
  sandboxId: string,
  command: Command,
  options: SpawnOptions = {},
  isBackground = true,
): Promise<Process> {
  const terminal = options.terminal === true ? DEFAULT_TERMINAL : options.terminal || undefined;
  const takesInput = isBackground && (options.stdin ?? terminal !== undefined);
  const input = options.input === undefined ? undefined : readContent(options.input, "/input");
  const seconds = readTimeout(options) ?? 0;
  const request = {
    command: toWords(command),
    env: options.env,
    user: options.user,
    working_dir: readWorkingDir(options),
    timeout_s: seconds === 0 ? undefined : seconds,
    stdin: takesInput || input !== undefined,
    terminal,
  };
  return followProcess(
    (listeners) => startProcess({ client, clock }, sandboxId, request, listeners),
    options,
    { isBackground, takesInput, input },
  ).catch((error: unknown) => {
    throw options.cwd === undefined ? error : renameFields(error, { working_dir: "cwd" });
  });
}

export const execCommand = async (
  client: Client,
  sandboxId: string,
  command: Command,
  options?: ExecOptions,
): Promise<ExecResult> => (await spawnCommand(client, sandboxId, command, options, false)).wait();

export const attachToCommand = (
  client: Client,
  sandboxId: string,
  pid: number,
  options: AttachOptions = {},
): Promise<Process> =>
  followProcess(
    (listeners) => attachProcess({ client, clock }, sandboxId, pid, listeners),
    options,
    {
      isBackground: true,
      takesInput: true,
    },
  );
