/** `daemon`, `daemon start` and `daemon restart`. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import type { CliIo } from "../../client/api/io.ts";
import { findServiceCommand, startCommand } from "../../client/api/start-hint.ts";
import { AppError, isAppError } from "../../domain/core.ts";
import { daemonDataDir } from "../../system/data-folder.ts";
import type { ProcessPorts } from "../../daemon/start/serve.ts";
import {
  endDaemon,
  findDaemonPid,
  findSettledDaemon,
  formatCommand,
  readDaemonFile,
} from "./daemon-process.ts";
import { DEFAULT_FILE } from "./default-file.ts";
import { startDetached } from "./detach.ts";
import { readConfig } from "./read-config.ts";
import {
  prepareRepeat,
  readStartRecord,
  writeStartRecord,
  type DaemonFlags,
  type DaemonStart,
} from "./start-record.ts";

const readStartConfig = (io: CliIo, { flags, env }: DaemonStart) =>
  readConfig({ optsWithGlobals: () => flags }, { ...io, env }, DEFAULT_FILE, daemonDataDir(env));

/** @throws AppError catalog_locked */
async function assertNoDaemon(io: CliIo, dataDir: string): Promise<void> {
  const pid = await findDaemonPid(dataDir);
  if (pid === undefined || pid === process.pid) return;
  const file = await readDaemonFile(dataDir).catch(() => undefined);
  const page = file?.pid === pid ? `; its page is at ${file.url}/ui/` : "";
  const [stop, restart] = ["stop", "restart"].map(
    (verb) => findServiceCommand(dataDir, verb) ?? formatCommand(io, dataDir, `daemon ${verb}`),
  );
  const isAttached = (await readStartRecord(dataDir))?.mode === "foreground";
  const way = isAttached ? `stop it with \`${stop}\`` : `restart it with \`${restart}\``;
  throw new AppError(
    "catalog_locked",
    `a daemon already runs in ${dataDir} (process ${pid})${page}`,
    {
      meta: {
        hint: `use that daemon, or ${way}; a second daemon needs its own --data-dir and --listen`,
      },
    },
  );
}

/** A daemon beside the unit would run as another user, whose files the service could not use. */
function assertNoService(dataDir: string, verb: string): void {
  const command = findServiceCommand(dataDir, verb);
  if (command === undefined) return;
  throw new AppError("invalid_request", `the daemon of ${dataDir} is a service of systemd`, {
    meta: { hint: `run: ${command}` },
  });
}

export async function runInForeground(
  io: CliIo,
  flags: DaemonFlags,
  ports: ProcessPorts,
): Promise<void> {
  const start = { flags, env: io.env };
  const { serve } = await import("../../daemon/start/serve.ts");
  const read = () => readStartConfig(io, start);
  try {
    await serve(read, io.env, ports, (dataDir) => writeStartRecord(dataDir, start));
  } catch (error) {
    if (isAppError(error, "catalog_locked"))
      await assertNoDaemon(io, (await read()).config.data_dir);
    throw error;
  }
}

export async function runDetached(
  io: CliIo,
  flags: DaemonFlags,
  { yieldsToService = false } = {},
): Promise<void> {
  const start = { flags, env: io.env };
  const { data_dir: dataDir } = (await readStartConfig(io, start)).config;
  await assertNoDaemon(io, dataDir);
  if (yieldsToService) assertNoService(dataDir, "start");
  await startDetached(io, dataDir, start);
}

/** @param flags replace the flags of the last start that have their names */
export async function restartDaemon(io: CliIo, dataDir: string, flags: DaemonFlags): Promise<void> {
  const record = await readStartRecord(dataDir);
  if (record?.mode !== "detached") assertNoService(dataDir, "restart");
  const daemon = await findSettledDaemon(io, dataDir);
  if (!existsSync(join(dataDir, "daemon.json"))) return runDetached(io, flags);
  const repeat =
    daemon !== undefined && record?.mode === "foreground"
      ? { obstacle: "it runs in the foreground of a terminal, a container or a supervisor" }
      : await prepareRepeat(io, dataDir, record);
  if ("obstacle" in repeat) {
    const stop = daemon ? `run \`${formatCommand(io, dataDir, "daemon stop")}\`, and ` : "";
    throw new AppError(
      "invalid_request",
      `this command cannot restart the daemon: ${repeat.obstacle}`,
      {
        meta: { hint: `${stop}start it as before (by default: \`${startCommand(dataDir)}\`)` },
      },
    );
  }
  const start = { ...repeat.start, flags: { ...repeat.start.flags, ...flags, dataDir } };
  // A mistake in the configuration must not end the daemon that runs.
  await readStartConfig(io, start);
  if (daemon !== undefined) await endDaemon(io, daemon);
  await startDetached(io, dataDir, start);
}
