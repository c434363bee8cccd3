/**
 * QEMU processes. They start confined, and detached in their own folder, so that a sandbox outlives
 * the daemon, and are found again by pid and start time.
 */
import { closeSync, openSync, readlinkSync } from "node:fs";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { execa, type Options } from "execa";
import { AppError } from "../../../domain/index.ts";
import { formatNameServers } from "../network/name-servers.ts";
import type { VmCgroup } from "../vm/cgroups/cgroups.ts";
import type { FoundVm, VmProcess } from "../vm/hypervisor.ts";
import { raiseOomScore } from "../../host/oom-score.ts";
import { findProcesses, startTicks } from "../../host/process-id.ts";
import { VM_FDS, VM_FILES } from "./command.ts";
import { SEARCH_PATH, withCgroup, withConfinement, type Access, type Command } from "./launcher.ts";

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
  /** Descriptor of the state file; the caller closes it. */
  readonly stateFd?: number | undefined;
}

/** Any descriptor can be inherited, but execa's types allow only a fixed set. */
const inherit = (fd: number | "ignore"): "ignore" => fd as "ignore";

function isProgramReplaced(pid: number | undefined): boolean {
  try {
    return readlinkSync(`/proc/${pid}/exe`).endsWith(" (deleted)");
  } catch {
    return false;
  }
}

/** @throws AppError guest_boot_failed when the program cannot be started */
export async function spawnVm(launch: Launch): Promise<Spawned> {
  const { cwd, cgroup, stateFd = "ignore" } = launch;
  const nameServers = formatNameServers();
  const confined = await withConfinement(launch.command, launch.access);
  const [program, args] = withCgroup((await launch.withHelpers?.(confined)) ?? confined, cgroup);
  const output = openSync(join(cwd, VM_FILES.log), "a", 0o640);
  try {
    const options: Options = {
      cwd,
      detached: true,
      cleanup: false,
      reject: false,
      buffer: false,
      extendEnv: false,
      env: { PATH: SEARCH_PATH },
      stdio: ["ignore", inherit(output), inherit(output), inherit(stateFd), "pipe", "pipe"],
    };
    const child = execa(program, args, options);
    let alive = true;
    const exited = new Promise<void>((resolve) => {
      const end = () => {
        alive = false;
        cgroup?.release();
        resolve();
      };
      child.once("exit", end);
      child.once("error", end);
    });
    void child.catch(() => undefined);
    const channel = (fd: number): Duplex => child.stdio[fd] as unknown as Duplex;
    const channels = [channel(VM_FDS.qmp), channel(VM_FDS.console)] as const;
    for (const one of channels) one.on("error", () => undefined);
    if (child.pid === undefined) {
      throw new AppError("guest_boot_failed", `${program} cannot be started`);
    }
    raiseOomScore(child.pid);
    const ticks = await startTicks(child.pid).catch((error: unknown) => {
      // Without its start time, the process could never be found again.
      child.kill("SIGKILL");
      throw error;
    });
    const [qmp, console] = channels;
    child.unref();
    return {
      id: { pid: child.pid, startTicks: ticks ?? "" },
      alive: () => alive,
      isOutdated: () => isProgramReplaced(child.pid) || formatNameServers() !== nameServers,
      exited,
      qmp,
      console,
    };
  } finally {
    closeSync(output);
  }
}

/**
 * Finds this program's QEMU processes whose working directory is below one of the folders.
 * @throws Error when the search fails; there may be processes nevertheless
 */
export const findVms = (folders: readonly string[]): Promise<readonly FoundVm[]> =>
  findProcesses(folders, "\0guest=templatecenter-");
