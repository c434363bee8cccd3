/** Reads the proxy and the authorities of the daemon on this host, for `guest install`. */
import type { Command } from "commander";
import { isAppError, type Log } from "../../domain/index.ts";
import type { CliIo } from "../../client/api/io.ts";
import { followCertificates } from "../../system/certificates.ts";
import { toProxyVariables } from "../../system/outgoing/proxies.ts";
import { serverTrustPaths } from "../../images/source/search-paths.ts";
import { TrustStore } from "../../images/source/trust.ts";
import type { AptAccess } from "../../runtime/guest/apt-access.ts";
import { formatError } from "../kit/error-text.ts";
import { DEFAULT_FILE } from "./default-file.ts";
import { readUncheckedConfig } from "./read-config.ts";

/** @throws AppError config_invalid for a file that `--config` names */
export async function readAptAccess(
  command: Command,
  io: CliIo,
  log: Log,
): Promise<AptAccess | undefined> {
  try {
    const { config } = await readUncheckedConfig(command, io, DEFAULT_FILE);
    const hasOwn = followCertificates(config.ca_file)().length > 0;
    const paths = serverTrustPaths(io.env, { ...config, registry_ca_file: "" });
    return {
      variables: toProxyVariables(config, io.env),
      authorities: hasOwn ? await new TrustStore(paths, log).listExtra() : [],
    };
  } catch (error) {
    const isNamed = command.opts<{ config?: string }>().config !== undefined;
    if (isNamed || !isAppError(error, "config_invalid")) throw error;
    io.err(`warning: the daemon's configuration is not used: ${formatError(error)}\n`);
    return undefined;
  }
}
