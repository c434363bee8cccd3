/** `daemon status` and `daemon stop`: the daemon of a data folder on this host. */
import { readFile, readdir, stat } from "node:fs/promises";
import { join } from "node:path";
import { AppError, isAppError } from "../../../domain/core.ts";
import { HOST_SHUTDOWN } from "../../host/lifecycle.ts";
import { startTicks } from "../../host/process-id.ts";
import type { Client } from "../../../client/api/client.ts";
import { type CliIo, ExitCode } from "../../../client/api/io.ts";
import { startCommand } from "../../../client/api/start-hint.ts";
import { json } from "../kit/table.ts";
import { withWaitNotice } from "../kit/wait-notice.ts";

const POLL_MS = 50;
/** As `systemctl status` has it. */
const EXIT_NOT_RUNNING = 3;

interface RunningDaemon {
  readonly pid: number;
  readonly url: string;
  readonly version: string;
  readonly node_id: string;
  readonly data_dir: string;
  readonly running_sandboxes: number;
}

/** Asks the socket first: `daemon.json` outlasts a daemon that was killed. */
async function findDaemon(client: Client): Promise<RunningDaemon | undefined> {
  const { dataDir, socketPath } = client.target;
  if (socketPath === undefined)
    throw new AppError(
      "invalid_request",
      "this command is for the daemon of this host: leave --server out",
    );
  try {
    const { items } = await client.call("GET /v1/sandboxes");
    const { pid, url, version, node_id } = JSON.parse(
      await readFile(join(dataDir, "daemon.json"), "utf8"),
    ) as RunningDaemon;
    const running_sandboxes = items.filter(
      (one) => one.status === "RUNNING" && one.asleep_since === undefined,
    ).length;
    return { node_id, version, pid, url, data_dir: dataDir, running_sandboxes };
  } catch (error) {
    const { code = "" } = (
      isAppError(error, "daemon_unreachable") ? (error.cause ?? {}) : {}
    ) as NodeJS.ErrnoException;
    if (["ENOENT", "ECONNREFUSED"].includes(code)) return undefined;
    throw error;
  }
}

export async function showDaemon(
  io: CliIo,
  client: Client,
  flags: { json?: boolean },
): Promise<void> {
  const daemon = await findDaemon(client);
  const { dataDir: data_dir } = client.target;
  const status = daemon ? { status: "running", ...daemon } : { status: "stopped", data_dir };
  io.out(
    flags.json
      ? json(status)
      : Object.entries(status)
          .map(([key, value]) => `${key}: ${value}\n`)
          .join(""),
  );
  if (daemon !== undefined) return;
  io.err(`hint: start it with: ${startCommand(data_dir)}\n`);
  throw new ExitCode(EXIT_NOT_RUNNING);
}

/** The pid of a daemon in a container means another process outside of it. */
async function hasCatalogOpen({ pid, data_dir }: RunningDaemon): Promise<boolean> {
  const lock = await stat(join(data_dir, "catalog/LOCK"));
  for (const name of await readdir(`/proc/${pid}/fd`).catch(() => [])) {
    const file = await stat(`/proc/${pid}/fd/${name}`).catch(() => undefined);
    if (file?.ino === lock.ino && file.dev === lock.dev) return true;
  }
  return false;
}

export async function stopDaemon(io: CliIo, client: Client, { pause = false }): Promise<void> {
  const daemon = await findDaemon(client);
  client.close();
  if (daemon === undefined) return io.out(`no daemon runs in ${client.target.dataDir}\n`);
  const { pid, running_sandboxes: count } = daemon;
  if (!(await hasCatalogOpen(daemon))) {
    throw new AppError("forbidden", "the daemon belongs to another user, or runs in a container", {
      meta: { hint: "run this as root, or stop its container" },
    });
  }
  const started = await startTicks(pid);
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
  io.out("the daemon has stopped\n");
  if (count > 0 && !pause)
    io.err(
      `note: its sandboxes keep running (${count}); \`daemon stop --pause\` would have paused them\n`,
    );
}
