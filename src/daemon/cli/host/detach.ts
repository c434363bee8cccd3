/** `daemon --detach`: starts the service as a process of its own, and waits until it is ready. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { AppError } from "../../../domain/core.ts";
import { shellWord } from "../../../domain/index.ts";
import { cannotCreate, createDataFolder } from "../../host/create-data-folder.ts";
import { commandDataDir } from "../../../system/data-folder.ts";
import { startInBackground, withoutDetach } from "../kit/background.ts";
import { createClient, findTarget } from "../../../client/api/client.ts";
import { Interrupted } from "../../../client/api/job-follow.ts";
import { ExitCode, type CliIo } from "../../../client/api/io.ts";
import { withWaitNotice } from "../kit/wait-notice.ts";
import { printAccelerator } from "./accelerator-notice.ts";

const POLL_MS = 50;
const LAST_LINES = 20;

/** Returns the daemon's address once the process with that id is ready. */
async function findReady(io: CliIo, dataDir: string, pid: number): Promise<string | undefined> {
  const client = createClient(await findTarget(io, { dataDir, server: "" }));
  try {
    const text = await readFile(join(dataDir, "daemon.json"), "utf8");
    const found = JSON.parse(text) as { pid: number; url: string };
    if (found.pid !== pid) return undefined;
    // Not `/readyz`: a member that waits for its cluster serves commands all the same.
    (await client.stream("GET /healthz")).resume();
    return found.url;
  } catch {
    return undefined;
  } finally {
    client.close();
  }
}

/** @throws ExitCode with the daemon's exit code, after printing its last lines */
export async function startDetached(io: CliIo, dataDir: string): Promise<void> {
  const logPath = join(dataDir, "daemon.log");
  await createDataFolder(dataDir, io.env);
  const { child, readLog } = await startInBackground(withoutDetach(), logPath).catch(
    (cause: unknown) => Promise.reject(cannotCreate(dataDir, logPath, cause)),
  );
  const { pid } = child;
  if (pid === undefined)
    throw new AppError("internal", "the daemon's process could not be started");
  const isRunning = () => child.exitCode === null && child.signalCode === null;
  const awaitUrl = async () => {
    while (isRunning()) {
      const url = await findReady(io, dataDir, pid);
      if (url !== undefined) return url;
      if (io.interrupted.aborted)
        throw new Interrupted(`it goes on starting; stop it with: kill ${pid}`);
      await io.clock.sleep(POLL_MS);
    }
    return undefined;
  };
  const url = await withWaitNotice(io, () => "the daemon to open its catalog", awaitUrl());
  if (url !== undefined) {
    io.out(`the daemon runs; its page is at ${url}/ui/\n`);
    const option = dataDir === commandDataDir(io.env) ? "" : ` --data-dir ${shellWord(dataDir)}`;
    io.out(
      `its log is ${logPath}; stop it with: templatecenter daemon stop${option}, or kill ${pid}\n`,
    );
    await printAccelerator(io, dataDir, isRunning);
    if (isRunning()) return;
  }
  const lines = (await readLog()).trimEnd().split("\n");
  io.err(`${lines.slice(-LAST_LINES).join("\n")}\n`);
  throw new ExitCode(child.exitCode || 1);
}
