/** Reads the daemon's configuration from flags, environment and file. */
import { hostname } from "node:os";
import type { Command } from "commander";
import { isNoFile } from "../../../domain/core.ts";
import { loadConfig, type LoadedConfig } from "../../host/config.ts";
import { readTextFile } from "../../host/text-file.ts";
import { checkConfig } from "../../start/check.ts";
import type { CliIo } from "../kit/io.ts";

const isMissing = (error: unknown): boolean => error instanceof Error && isNoFile(error.cause);

/**
 * Reads and checks the configuration, for the daemon and for `config check` alike. The default file
 * may be missing; a file given by name must exist.
 * @throws AppError config_invalid
 */
export async function readConfig(
  command: Command,
  io: CliIo,
  defaultFile: string,
): Promise<LoadedConfig> {
  const loaded = await readUncheckedConfig(command, io, defaultFile);
  await checkConfig(loaded.config);
  return loaded;
}

/** Reads the configuration without the files that it names. @throws AppError config_invalid */
export async function readUncheckedConfig(
  command: Command,
  io: CliIo,
  defaultFile: string,
): Promise<LoadedConfig> {
  const options = command.optsWithGlobals<Record<string, string | undefined>>();
  const path = options["config"] ?? defaultFile;
  const name = "the configuration file";
  const text = await readTextFile(path, name, "config_invalid").catch((error: unknown) => {
    if (options["config"] === undefined && isMissing(error)) return undefined;
    throw error;
  });
  const flags = Object.fromEntries(
    Object.entries(options).map(([key, value]) => [
      key.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`),
      value,
    ]),
  );
  return loadConfig({
    flags,
    environment: io.env,
    hostname: hostname(),
    ...(text === undefined ? {} : { file: { path, text } }),
  });
}
