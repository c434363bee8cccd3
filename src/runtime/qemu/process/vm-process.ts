/**
 * QEMU processes. They start confined, and detached in their own folder, so that a sandbox outlives
 * the daemon, and are found again by pid and start time.
 */
import { readlinkSync } from "node:fs";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { AppError, errorText } from "../../../domain/index.ts";
import { formatNameServers, formatResolvers } from "../../network/name-servers.ts";
import type { VmCgroup } from "../../vm/cgroups/cgroups.ts";
import type { FoundVm, VmProcess } from "../../vm/hypervisor.ts";
import { raisedOomScore } from "../../../system/processes/oom-score.ts";
import { findProcesses } from "../../../system/processes/process-id.ts";
import { VM_FILES } from "../command.ts";
import { SEARCH_PATH, withCgroup, withConfinement, type Access, type Command } from "./launcher.ts";
import { watchPrograms } from "./program-files.ts";
import type { Descriptor } from "./spawner-process.ts";
import { spawnDetached } from "./spawner.ts";

/** The launcher closes this descriptor, so QEMU does not inherit it. */
const REFUSALS_FD = 6;

export interface Spawned extends Omit<VmProcess, "agent"> {
  /** The host's end of the inherited control channel. */
  readonly qmp: Duplex;
}

export interface Launch {
  readonly command: Command;
  /** Its working directory. */
  readonly cwd: string;
  readonly access: Access;
  readonly cgroup?: VmCgroup | undefined;
  /** Adds helpers that run in its cgroup, but outside of its confinement. */
  readonly withHelpers?: (command: Command) => Promise<Command>;
  /** The guest's range, on which its name servers depend. */
  readonly subnet?: string | undefined;
  /** Descriptor of the state file; the caller closes it. */
  readonly stateFd?: number | undefined;
}

/** @throws AppError guest_boot_failed when the program cannot be started */
export async function spawnVm(launch: Launch): Promise<Spawned> {
  const { cwd, cgroup, subnet, stateFd } = launch;
  const readNameServers = () => formatNameServers(subnet) + formatResolvers();
  const nameServers = readNameServers();
  const confined = await withConfinement(launch.command, launch.access, REFUSALS_FD);
  const [program, args] = withCgroup((await launch.withHelpers?.(confined)) ?? confined, cgroup);
  const isProgramReplaced = watchPrograms(launch.command[0]);
  const log = { append: VM_FILES.log };
  // By path, because the spawner may not look into a daemon whose program has file capabilities.
  const state: Descriptor =
    stateFd === undefined ? "closed" : { read: readlinkSync(`/proc/self/fd/${stateFd}`) };
  const { id, channels, alive, exited } = await spawnDetached({
    program,
    args,
    cwd,
    env: { PATH: SEARCH_PATH },
    // As in VM_FDS.
    descriptors: [{ read: "/dev/null" }, log, log, state, "channel", "channel", "refusals"],
    oomScore: raisedOomScore(),
  }).catch((cause: unknown) => {
    cgroup?.release();
    const message = `${launch.command[0]} cannot be started: ${errorText(cause)}`;
    throw new AppError("guest_boot_failed", message);
  });
  void exited.then(() => cgroup?.release());
  const [qmp, console] = channels as readonly [Socket, Socket];
  const isOutdated = () => isProgramReplaced(id.pid) || readNameServers() !== nameServers;
  return { id, alive, isOutdated, exited, qmp, console };
}

/** Is in the command line of each QEMU that this program has started. */
export const VM_MARK = "\0guest=templatecenter-";

/**
 * Finds this program's QEMU processes whose working directory is below one of the folders.
 * @throws Error when the search fails; there may be processes nevertheless
 */
export const findVms = (folders: readonly string[]): Promise<readonly FoundVm[]> =>
  findProcesses(folders, VM_MARK);
