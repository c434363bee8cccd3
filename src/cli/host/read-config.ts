/** Reads the daemon's configuration from flags, environment and file. */
import { hostname } from "node:os";
import { isNoFile } from "../../domain/core.ts";
import { usableCores } from "../../system/processes/own-limits.ts";
import { usableMemory } from "../../daemon/host/effects/memory.ts";
import { loadConfig, type LoadedConfig } from "../../daemon/host/config.ts";
import { SYSTEM_DATA_DIR, commandDataDir, namedDataDir } from "../../system/data-folder.ts";
import { readTextFile } from "../../system/text-file.ts";
import { checkConfig } from "../../daemon/start/check.ts";
import type { CliIo } from "../../client/api/io.ts";

/** A command, or the recorded flags of an earlier command. */
interface FlagSource {
  optsWithGlobals(): Readonly<Record<string, string | undefined>>;
}

const isMissing = (error: unknown): boolean => error instanceof Error && isNoFile(error.cause);
const isDenied = (error: unknown): boolean =>
  error instanceof Error && (error.cause as NodeJS.ErrnoException | undefined)?.code === "EACCES";

/**
 * Reads and checks the configuration, for the daemon and for `config check` alike. The default file
 * may be missing, or closed to a user with a daemon of their own; a named file must be readable.
 * @throws AppError config_invalid
 */
export async function readConfig(
  command: FlagSource,
  io: CliIo,
  defaultFile: string,
  defaultDataDir?: string,
): Promise<LoadedConfig> {
  const loaded = await readUncheckedConfig(command, io, defaultFile, defaultDataDir);
  await checkConfig(loaded.config, loaded.sources);
  return loaded;
}

/** Reads the configuration without the files that it names. @throws AppError config_invalid */
export async function readUncheckedConfig(
  command: FlagSource,
  io: CliIo,
  defaultFile: string,
  defaultDataDir = commandDataDir(io.env),
): Promise<LoadedConfig> {
  const options = command.optsWithGlobals();
  const path = options["config"] ?? defaultFile;
  const name = "the configuration file";
  const text = await readTextFile(path, name, "config_invalid").catch((error: unknown) => {
    if (options["config"] !== undefined) throw error;
    if (isMissing(error)) return undefined;
    // A daemon in any other folder may be a service, which must not start without its settings.
    const dataDir = namedDataDir(io.env, options["dataDir"]) ?? defaultDataDir;
    if (!isDenied(error) || dataDir === SYSTEM_DATA_DIR || dataDir !== defaultDataDir) throw error;
    io.err(`warning: this user may not read ${path}, so it does not apply to ${dataDir}\n`);
    return undefined;
  });
  const flags = Object.fromEntries(
    Object.entries(options).map(([key, value]) => [
      key.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`),
      value,
    ]),
  );
  return loadConfig({
    host: { cores: usableCores(), memoryBytes: usableMemory() },
    flags,
    environment: io.env,
    hostname: hostname(),
    defaultDataDir,
    ...(text === undefined ? {} : { file: { path, text } }),
  });
}
