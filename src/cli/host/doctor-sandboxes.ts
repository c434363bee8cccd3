/** Reads the settings of `doctor --sandboxes`, and prints its results as they arrive. */
import type { Command } from "commander";
import { type ConnectionOptions, findTarget } from "../../client/api/client.ts";
import type { CliIo } from "../../client/api/io.ts";
import { AppError } from "../../domain/core.ts";
import { commandDataDir, daemonDataDir, namedDataDir } from "../../system/data-folder.ts";
import type { Config } from "../../daemon/host/config.ts";
import { checkHost } from "../host-check/host-check.ts";
import { type HostReport, formatFinding, formatSummary } from "../host-check/report.ts";
import { DEFAULT_FILE } from "./default-file.ts";
import { readUncheckedConfig } from "./read-config.ts";
import { readRunningStart, type DaemonFlags } from "./start-record.ts";
import type { Output } from "../../client/api/plain-text.ts";

export interface SandboxFlags {
  readonly runs: number;
  readonly burst: number;
  readonly timeout: number;
  readonly json?: boolean;
}

/**
 * Takes the settings of the host's running daemon, unless the command has its own.
 * @throws AppError config_invalid if the check would not be about the host that its user means
 */
export async function readHostConfig(io: CliIo, command: Command): Promise<Config> {
  const target = await findTarget(io, command.optsWithGlobals<ConnectionOptions>());
  if (process.platform !== "linux" || target.socketPath === undefined) {
    const hint = "run the command on the node itself, without --server and TEMPLATECENTER_SERVER";
    const text = "--sandboxes checks only the Linux host on which the command runs";
    throw new AppError("config_invalid", text, { meta: { hint } });
  }
  const own = command.optsWithGlobals<DaemonFlags>();
  const dataDir = namedDataDir(io.env, own["dataDir"]) ?? commandDataDir(io.env);
  const running = own["config"] === undefined ? await readRunningStart(dataDir) : undefined;
  const { config } = await readUncheckedConfig(
    { optsWithGlobals: () => ({ ...running?.flags, ...own }) },
    { ...io, env: { ...running?.env, ...io.env } },
    DEFAULT_FILE,
    daemonDataDir(io.env),
  );
  if (config.driver !== "exec") return config;
  throw new AppError("config_invalid", "--sandboxes checks QEMU, but this host's driver is exec", {
    meta: { hint: "check that driver: templatecenter runtime check EXECUTABLE" },
  });
}

export async function checkSandboxes(
  io: CliIo,
  config: Config,
  flags: SandboxFlags,
): Promise<HostReport> {
  const print = (text: Output) => (flags.json === true ? undefined : io.out(text));
  print(["\n", "Sandboxes, in a temporary daemon of this user:\n"]);
  const report = await checkHost(io, {
    ...flags,
    config,
    onFinding: (finding) => print(formatFinding(finding)),
  });
  print(formatSummary(report));
  return report;
}
