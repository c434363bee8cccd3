/** Starts the service as a process of its own, and waits until it is ready. */
import { join } from "node:path";
import { ExitCode, type CliIo } from "../../client/api/io.ts";
import { Interrupted } from "../../client/api/job-follow.ts";
import { AppError } from "../../domain/core.ts";
import { cannotCreate, createDataFolder } from "../../daemon/host/create-data-folder.ts";
import { startInBackground } from "../kit/background.ts";
import { withWaitNotice } from "../kit/wait-notice.ts";
import { printAccelerator } from "./accelerator-notice.ts";
import { formatCommand, readDaemonFile, withLocalClient } from "./daemon-process.ts";
import { LOG_FILE, type DaemonStart } from "./start-record.ts";

const POLL_MS = 50;
const LAST_LINES = 20;

/** Returns the daemon's address once the process with that id is ready. */
async function findReady(io: CliIo, dataDir: string, pid: number): Promise<string | undefined> {
  try {
    const found = await readDaemonFile(dataDir);
    if (found.pid !== pid) return undefined;
    // Not `/readyz`: a member that waits for its cluster serves commands all the same.
    await withLocalClient(io, dataDir, async (client) =>
      (await client.stream("GET /healthz")).resume(),
    );
    return found.url;
  } catch {
    return undefined;
  }
}

/** @throws ExitCode with the daemon's exit code, after printing its last lines */
export async function launchDaemon(io: CliIo, dataDir: string, { flags, env }: DaemonStart) {
  const logPath = join(dataDir, LOG_FILE);
  await createDataFolder(dataDir, env);
  const words = Object.entries(flags).flatMap(([name, value]) => [
    `--${name.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`,
    value,
  ]);
  const { child, readLog } = await startInBackground(["daemon", ...words], logPath, { env }).catch(
    (cause: unknown) => Promise.reject(cannotCreate(dataDir, logPath, cause)),
  );
  const { pid } = child;
  if (pid === undefined)
    throw new AppError("internal", "the daemon's process could not be started");
  const assertRunning = async () => {
    if (child.exitCode === null && child.signalCode === null) return;
    const lines = (await readLog()).trimEnd().split("\n");
    io.err(lines.slice(-LAST_LINES).map((line) => `${line}\n`));
    throw new ExitCode(child.exitCode || 1);
  };
  const awaitUrl = async () => {
    for (;;) {
      await assertRunning();
      const url = await findReady(io, dataDir, pid);
      if (url !== undefined) return url;
      if (io.interrupted.aborted)
        throw new Interrupted(`it goes on starting; stop it with: kill ${pid}`);
      await io.clock.sleep(POLL_MS);
    }
  };
  const url = await withWaitNotice(io, () => "the daemon to open its catalog", awaitUrl());
  return { pid, url, logPath, assertRunning };
}

/** Like `launchDaemon`, and tells the user about the new daemon. */
export async function startDetached(io: CliIo, dataDir: string, start: DaemonStart): Promise<void> {
  const { pid, url, logPath, assertRunning } = await launchDaemon(io, dataDir, start);
  io.out(`the daemon runs; its page is at ${url}/ui/\n`);
  const stop = formatCommand(io, dataDir, "daemon stop");
  io.out(`its log is ${logPath}; stop it with: ${stop}, or kill ${pid}\n`);
  await printAccelerator(io, dataDir, assertRunning);
}
