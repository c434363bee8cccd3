/** `daemon stop`. With `--pause`, it fails if a guest still runs or has lost its memory. */
import { existsSync } from "node:fs";
import { stat } from "node:fs/promises";
import { join } from "node:path";
import { type CliIo, ExitCode } from "../../client/api/io.ts";
import { startCommand } from "../../client/api/start-hint.ts";
import { AppError, isNoFile, nodeCapabilities } from "../../domain/index.ts";
import { endProcess } from "../../system/processes/process-id.ts";
import { findDiskOnlyPauses, findRunningGuests, type RunningGuest } from "./running-guests.ts";
import {
  endDaemon,
  findDaemonPid,
  findSettledDaemon,
  formatCommand,
  withLocalClient,
} from "./daemon-process.ts";
import { launchDaemon } from "./detach.ts";
import { prepareRepeat, readStartRecord } from "./start-record.ts";

const PAUSE = "daemon stop --pause";

const findSandboxes = async (dataDir: string): Promise<RunningGuest[]> =>
  (await findRunningGuests(dataDir)).filter(({ isDisposable }) => !isDisposable);

const listNames = (guests: readonly RunningGuest[]): string =>
  guests.map(({ name }) => name).join(" ");

export async function noteRunningGuests(io: CliIo, dataDir: string): Promise<void> {
  const { length } = await findSandboxes(dataDir).catch(() => []);
  const command = formatCommand(io, dataDir, PAUSE);
  if (length > 0)
    io.err(`note: its sandboxes keep running (${length}); \`${command}\` pauses them\n`);
}

/** Another user's search would find no VM. @throws AppError forbidden */
async function assertSeesGuests(dataDir: string): Promise<void> {
  const user = process.getuid?.();
  const isOwn = await stat(join(dataDir, "daemon.json")).then(({ uid }) => uid === user, isNoFile);
  if (isOwn || user === 0) return;
  throw new AppError("forbidden", `the sandboxes of ${dataDir} belong to another user`, {
    meta: { hint: "run this as root" },
  });
}

/** Refuses while the daemon still runs, because only a daemon can delete the sandboxes. */
async function assertCanPause(io: CliIo, dataDir: string): Promise<void> {
  const sandboxes = await findSandboxes(dataDir);
  if (sandboxes.length === 0) return;
  const node = await withLocalClient(io, dataDir, (client) =>
    client.call("GET /v1/nodes/{id}", { params: { id: "self" } }),
  );
  if (nodeCapabilities(node).pause) return;
  const command = formatCommand(io, dataDir, `rm -f ${listNames(sandboxes)}`);
  const text = `the ${node.driver} driver cannot pause sandboxes, so they and the daemon keep running`;
  throw new AppError("driver_unsupported", text, {
    meta: { hint: `delete them with \`${command}\`, and repeat this command` },
  });
}

/**
 * Only a daemon can save a guest, so the last daemon is started again for that purpose.
 * @returns why that was not possible
 */
async function pauseWithoutDaemon(io: CliIo, dataDir: string): Promise<string | undefined> {
  const repeat = await prepareRepeat(io, dataDir, await readStartRecord(dataDir));
  if ("obstacle" in repeat)
    return `this command cannot start their daemon, because ${repeat.obstacle}`;
  io.err("sandboxes run without a daemon; starting the daemon to pause them\n");
  try {
    const { pid } = await launchDaemon(io, dataDir, repeat.start);
    await endDaemon(io, { pid, data_dir: dataDir }, { pause: true });
    return undefined;
  } catch (error) {
    if (error instanceof ExitCode) return "their daemon did not start";
    throw error;
  }
}

async function explainSurvivors(
  io: CliIo,
  dataDir: string,
  guests: readonly RunningGuest[],
  obstacle: string | undefined,
): Promise<AppError> {
  const quote = (words: string) => `\`${formatCommand(io, dataDir, words)}\``;
  const pids = guests.flatMap((guest) => guest.process?.pid ?? []);
  const kill = pids.length > 0 ? [`\`kill ${pids.join(" ")}\` ends them without their memory`] : [];
  const fail = (reason: string, ...ways: string[]) =>
    new AppError("driver_failed", `sandboxes still run (${listNames(guests)}): ${reason}`, {
      meta: { hint: [...ways, ...kill].join("; ") },
    });
  if (!existsSync(join(dataDir, "sandboxes"))) return fail(`${dataDir} has been deleted`);
  const repeat = await prepareRepeat(io, dataDir, await readStartRecord(dataDir));
  const start =
    "obstacle" in repeat
      ? `start the daemon as before (by default: \`${startCommand(dataDir)}\`)`
      : `run ${quote("daemon restart")}`;
  if (obstacle !== undefined) return fail(obstacle, `${start}, and then run ${quote(PAUSE)}`);
  const names = listNames(guests);
  const discard = `${quote(`pause --no-memory ${names}`)} or ${quote(`rm -f ${names}`)}`;
  return fail(
    "the daemon has stopped, but could not save their memory, as on a full disk; its log says why",
    `${start}, repair the cause or run ${discard}, and then run ${quote(PAUSE)}`,
  );
}

/**
 * A daemon that was already stopping for the host's shutdown discards memory that it cannot save.
 * Reads the sandboxes' folders, because on a full disk the daemon could not write a report.
 * @param earlier the sandboxes that had no memory before this command
 */
async function explainLostMemory(
  io: CliIo,
  dataDir: string,
  earlier: ReadonlySet<string>,
): Promise<AppError | undefined> {
  const names = (await findDiskOnlyPauses(dataDir)).filter((name) => !earlier.has(name)).join(" ");
  if (names === "") return undefined;
  const resume = formatCommand(io, dataDir, `sandbox resume ${names}`);
  const text = `the daemon has stopped, but could not save the memory of some sandboxes (${names}), and kept only their disks`;
  return new AppError("snapshot_failed", text, {
    meta: { hint: `the daemon's log says why; after its next start, \`${resume}\` boots them` },
  });
}

async function stopAndPause(io: CliIo, dataDir: string): Promise<void> {
  const daemon = await findSettledDaemon(io, dataDir);
  await assertSeesGuests(dataDir);
  const diskOnly = new Set(await findDiskOnlyPauses(dataDir));
  const hasOrphans = daemon === undefined && (await findSandboxes(dataDir)).length > 0;
  const obstacle = hasOrphans ? await pauseWithoutDaemon(io, dataDir) : undefined;
  if (daemon !== undefined) {
    await assertCanPause(io, dataDir);
    await endDaemon(io, daemon, { pause: true });
  }
  const found = await findRunningGuests(dataDir);
  const next = await findDaemonPid(dataDir);
  if (next !== undefined)
    throw new AppError("catalog_locked", `a new daemon (process ${next}) resumes the sandboxes`, {
      meta: { hint: "keep its supervisor from restarting it, and repeat this command" },
    });
  // Below a mistyped folder, such as a home folder, the guests would be another daemon's.
  if (existsSync(join(dataDir, "catalog")))
    for (const { isDisposable, process: id } of found)
      if (isDisposable && id !== undefined) await endProcess(id, io.clock);
  const guests = await findRunningGuests(dataDir);
  const loss = await explainLostMemory(io, dataDir, diskOnly);
  if (guests.length > 0) {
    if (loss !== undefined) io.err(`warning: ${loss.message}\n`);
    throw await explainSurvivors(io, dataDir, guests, obstacle);
  }
  if (loss !== undefined) throw loss;
  io.out(daemon || hasOrphans ? "the daemon has stopped\n" : `no daemon runs in ${dataDir}\n`);
}

export async function stopDaemon(io: CliIo, dataDir: string, { pause = false }): Promise<void> {
  if (pause) return stopAndPause(io, dataDir);
  const daemon = await findSettledDaemon(io, dataDir);
  if (daemon !== undefined) await endDaemon(io, daemon);
  io.out(daemon ? "the daemon has stopped\n" : `no daemon runs in ${dataDir}\n`);
  await noteRunningGuests(io, dataDir);
}
