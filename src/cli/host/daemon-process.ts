/** Finds and ends the process of a data folder's daemon on this host. */
import { readFile, readdir, rm, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { createClient, findTarget, type Client } from "../../client/api/client.ts";
import type { CliIo } from "../../client/api/io.ts";
import { createOverloadRetry } from "../../client/api/retry.ts";
import { AppError, isAppError, shellWord } from "../../domain/core.ts";
import { commandDataDir } from "../../system/data-folder.ts";
import { HOST_SHUTDOWN, toPauseRequest } from "../../daemon/host/lifecycle.ts";
import { startTicks } from "../../system/processes/process-id.ts";
import { withWaitNotice, withWaitNotices } from "../kit/wait-notice.ts";

const POLL_MS = 50;
/** Time for a daemon that is starting or stopping. */
const TRANSITION_MS = 60_000;

export interface RunningDaemon {
  readonly pid: number;
  readonly url: string;
  readonly version: string;
  readonly node_id: string;
  readonly data_dir: string;
  readonly running_sandboxes: number;
}

/** Returns a command line for the daemon of that folder. */
export const formatCommand = (io: CliIo, dataDir: string, words: string): string =>
  `templatecenter ${words}${dataDir === commandDataDir(io.env) ? "" : ` --data-dir ${shellWord(dataDir)}`}`;

export async function withLocalClient<T>(
  io: CliIo,
  dataDir: string,
  work: (client: Client) => Promise<T>,
): Promise<T> {
  const target = await findTarget(io, { dataDir, server: "" });
  const client = createClient(target, io.interrupted, createOverloadRetry(io));
  return work(client).finally(() => client.close());
}

/** The file outlasts its daemon. */
export const readDaemonFile = async (dataDir: string) =>
  JSON.parse(await readFile(join(dataDir, "daemon.json"), "utf8")) as Pick<
    RunningDaemon,
    "pid" | "url" | "version" | "node_id"
  >;

/** Undefined if nothing listens on the folder's socket. */
export async function findDaemon(io: CliIo, dataDir: string): Promise<RunningDaemon | undefined> {
  try {
    const { items } = await withLocalClient(io, dataDir, (client) =>
      withWaitNotices(io, client).call("GET /v1/sandboxes"),
    );
    const { pid, url, version, node_id } = await readDaemonFile(dataDir);
    const running_sandboxes = items.filter(
      (sandbox) => sandbox.status === "RUNNING" && sandbox.asleep_since === undefined,
    ).length;
    return { node_id, version, pid, url, data_dir: dataDir, running_sandboxes };
  } catch (error) {
    const { code = "" } = (
      isAppError(error, "daemon_unreachable") ? (error.cause ?? {}) : error
    ) as NodeJS.ErrnoException;
    if (["ENOENT", "ECONNREFUSED"].includes(code)) return undefined;
    throw error;
  }
}

/** The pid of a daemon in a container means another process outside of it. */
async function hasCatalogOpen(pid: number, dataDir: string): Promise<boolean> {
  const lock = await stat(join(dataDir, "catalog/LOCK"));
  for (const name of await readdir(`/proc/${pid}/fd`).catch(() => [])) {
    const file = await stat(`/proc/${pid}/fd/${name}`).catch(() => undefined);
    if (file?.ino === lock.ino && file.dev === lock.dev) return true;
  }
  return false;
}

/** Also finds a daemon without a socket: one that is starting or stopping. */
export async function findDaemonPid(dataDir: string): Promise<number | undefined> {
  // The status of a running daemon needs no LevelDB.
  const { findLockingProcess } = await import("../../storage/index.ts");
  const locker = await findLockingProcess(join(dataDir, "catalog"));
  if (locker?.commandLine.split(" ").includes("daemon") !== true) return undefined;
  return (await hasCatalogOpen(locker.pid, dataDir)) ? locker.pid : undefined;
}

/** Like `findDaemon`, but waits for a daemon that is starting or stopping. */
export function findSettledDaemon(io: CliIo, dataDir: string): Promise<RunningDaemon | undefined> {
  const deadline = io.clock.monotonic() + TRANSITION_MS;
  const search = async () => {
    for (;;) {
      const daemon = await findDaemon(io, dataDir);
      const pid = await findDaemonPid(dataDir);
      if (daemon !== undefined || pid === undefined) return daemon;
      if (io.clock.monotonic() > deadline)
        throw new AppError("daemon_unreachable", `the daemon of ${dataDir} runs without a socket`, {
          meta: { hint: `end it with \`kill ${pid}\`, and repeat this command` },
        });
      await io.clock.sleep(POLL_MS, { signal: io.interrupted });
    }
  };
  return withWaitNotice(io, () => "the daemon to respond or to end", search());
}

/** @throws AppError forbidden */
export async function endDaemon(
  io: CliIo,
  { pid, data_dir }: Pick<RunningDaemon, "pid" | "data_dir">,
  { pause = false } = {},
): Promise<void> {
  if (!(await hasCatalogOpen(pid, data_dir))) {
    throw new AppError("forbidden", "the daemon belongs to another user, or runs in a container", {
      meta: { hint: "run this as root, or stop its container" },
    });
  }
  const started = await startTicks(pid);
  const request = toPauseRequest(data_dir, pid);
  if (pause) await writeFile(request, "", { mode: 0o600 });
  process.kill(pid, pause ? HOST_SHUTDOWN : "SIGTERM");
  const awaitEnd = async () => {
    while (started !== undefined && (await startTicks(pid)) === started)
      await io.clock.sleep(POLL_MS, { signal: io.interrupted });
  };
  await withWaitNotice(
    io,
    () => `the daemon to ${pause ? "pause its sandboxes" : "finish its requests"}`,
    awaitEnd(),
  );
  // A daemon that was killed has not removed the file.
  if (pause) await rm(request, { force: true });
}
