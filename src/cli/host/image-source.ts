/** Registry settings of `image build`: those of the daemon on this host, overridden by flags. */
import type { Command } from "commander";
import { AppError, isAppError } from "../../domain/core.ts";
import type { RegistryCredentials } from "../../domain/index.ts";
import { environmentName, loadConfig, type Config } from "../../daemon/host/config.ts";
import type { SourceOptions } from "../../images/source/source.ts";
import { sourceOptions } from "../../daemon/start/secrets.ts";
import { registryPassword } from "../../client/sandboxes/image-source.ts";
import { DEFAULT_FILE } from "./default-file.ts";
import { formatError } from "../kit/error-text.ts";
import type { CliIo } from "../../client/api/io.ts";
import { readConfig } from "./read-config.ts";

const KEYS = [
  ...["registry_auth_file", "registry_ca_file", "registry_mirrors", "insecure_registries"],
  ...["image_registries", "image_digests", "image_keys", "proxy", "no_proxy", "ca_file"],
  "guest_dir",
];
/** Errors about the image policy, which are fatal: a mistake in the policy must not disable it. */
const POLICY = /\bimage_(?:registries|digests|keys)\b/;

export interface LoginFlags {
  readonly config?: string;
  readonly registryAuthFile?: string;
  readonly registryCaFile?: string;
  readonly insecureRegistries?: string;
  readonly registryUsername?: string;
  readonly registryPasswordFile?: string;
  readonly registryPasswordStdin?: boolean;
}

/** @throws AppError config_invalid for a file that a flag names */
export async function registryOptions(command: Command, io: CliIo): Promise<SourceOptions> {
  const flags = command.opts<LoginFlags>();
  let config: Config;
  try {
    ({ config } = await readConfig(command, io, DEFAULT_FILE));
  } catch (error) {
    const isNeeded = flags.config !== undefined || POLICY.test(formatError(error));
    if (isNeeded || !isAppError(error, "config_invalid")) throw error;
    // A build needs little of the configuration, which not everybody may read.
    io.err(`warning: the daemon's configuration is not used: ${formatError(error)}\n`);
    config = ownConfig(flags, io);
  }
  return await sourceOptions(config, io.env);
}

/** The configuration without its file, and with the variables for registries only. */
function ownConfig(flags: LoginFlags, io: CliIo): Config {
  const names = KEYS.map(environmentName);
  const environment = Object.fromEntries(names.map((name) => [name, io.env[name]]));
  const given = {
    registry_auth_file: flags.registryAuthFile,
    registry_ca_file: flags.registryCaFile,
    insecure_registries: flags.insecureRegistries,
  };
  return loadConfig({ flags: given, environment, hostname: "localhost" }).config;
}

/** The login that flags give. It takes precedence over saved ones. */
export async function givenLogin(
  flags: LoginFlags,
  io: CliIo,
): Promise<{ credentials?: RegistryCredentials }> {
  const { registryUsername: username, registryPasswordFile, registryPasswordStdin } = flags;
  if (username === undefined) return {};
  const password = await registryPassword(io, {
    ...(registryPasswordFile === undefined ? {} : { registryPasswordFile }),
    ...(registryPasswordStdin === undefined ? {} : { registryPasswordStdin }),
  });
  if (password === undefined) {
    throw new AppError("invalid_request", "--registry-username needs --registry-password-file");
  }
  return { credentials: { username, password } };
}
