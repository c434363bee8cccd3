/** Chooses the data folder of `daemon status`, `daemon stop` and `daemon restart`. */
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import type { Command } from "commander";
import { findTarget, type ConnectionOptions } from "../../client/api/client.ts";
import type { CliIo } from "../../client/api/io.ts";
import { AppError } from "../../domain/core.ts";
import { namedDataDir } from "../../system/data-folder.ts";
import { DEFAULT_FILE } from "./default-file.ts";

/** @throws AppError invalid_request, config_invalid */
export async function findDaemonFolder(io: CliIo, command: Command): Promise<string> {
  const options = command.optsWithGlobals<ConnectionOptions & { data?: string; config?: string }>();
  const named = namedDataDir(io.env, options.dataDir ?? options.data);
  const { dataDir, socketPath } = await findTarget(io, { ...options, dataDir: named });
  if (socketPath === undefined)
    throw new AppError(
      "invalid_request",
      "this command is for the daemon of this host: leave --server out",
    );
  if (named !== undefined) return resolve(named);
  if (options.config === undefined && existsSync(join(dataDir, "daemon.json"))) return dataDir;
  // Otherwise a daemon whose file has `data_dir` would be reported as stopped.
  const { readUncheckedConfig } = await import("./read-config.ts");
  try {
    return (await readUncheckedConfig(command, io, DEFAULT_FILE)).config.data_dir;
  } catch (error) {
    if (options.config !== undefined) throw error;
    return dataDir;
  }
}
