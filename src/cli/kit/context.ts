/** Shared by all command groups: output, the connection, and waiting for jobs. */
import { Command } from "commander";
import {
  createClient,
  findTarget,
  type Client,
  type ConnectionOptions,
} from "../../client/api/client.ts";
import type { CliIo } from "../../client/api/io.ts";
import { createOverloadRetry, createRestartRetry } from "../../client/api/retry.ts";
import { withWaitNotices } from "./wait-notice.ts";

export interface CliContext {
  readonly io: CliIo;
  /** Runs `work` with a client made from the program's global options, and closes it afterwards. */
  withClient<T>(command: Command, work: (client: Client) => Promise<T>): Promise<T>;
  /** Like `withClient`, for a server: its calls wait while the daemon restarts. */
  readonly withLastingClient: CliContext["withClient"];
}

/** Functions that add commands, each with the names and aliases that it adds or extends. */
export type CommandTable = readonly (readonly [
  names: readonly string[],
  register: (program: Command, context: CliContext) => unknown,
])[];

const createWithClient =
  (io: CliIo, createRetry: typeof createOverloadRetry): CliContext["withClient"] =>
  async (command, work) => {
    const { data, ...rest } = command.optsWithGlobals<ConnectionOptions & { data?: string }>();
    const target = await findTarget(io, { dataDir: rest.dataDir ?? data, ...rest });
    const client = createClient(target, io.interrupted, createRetry(io));
    try {
      return await work(withWaitNotices(io, client));
    } finally {
      client.close();
    }
  };

export const createContext = (io: CliIo): CliContext => ({
  io,
  withClient: createWithClient(io, createOverloadRetry),
  withLastingClient: createWithClient(io, createRestartRetry),
});

/** Parses an option that may be repeated into a list. */
export const collect = (value: string, all: string[] | undefined): string[] => [
  ...(all ?? []),
  value,
];

/** Adds `--json` to a command. */
export const withJson = (command: Command): Command =>
  command.option("--json", "print the API's response as JSON");
