/**
 * QEMU processes. They start detached in their own folder, so that a sandbox outlives the daemon,
 * and are found again by pid and start time.
 */
import { closeSync, openSync } from "node:fs";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { execa, type Options } from "execa";
import { AppError } from "../../../domain/index.ts";
import type { FoundVm, VmProcess } from "../vm/hypervisor.ts";
import { findProcesses, startTicks } from "../vm/process-id.ts";
import { VM_FDS, VM_FILES } from "./command.ts";

export interface Spawned extends VmProcess {
  /** The host's end of the inherited control channel. */
  readonly qmp: Duplex;
}

/** Any descriptor can be inherited, but execa's types allow only a fixed set. */
const inherit = (fd: number | "ignore"): "ignore" => fd as "ignore";

/**
 * @param stateFd descriptor of the state file; the caller closes it
 * @throws AppError guest_boot_failed when the program cannot be started
 */
export async function spawnVm(
  program: string,
  args: readonly string[],
  cwd: string,
  stateFd: number | "ignore",
): Promise<Spawned> {
  const output = openSync(join(cwd, VM_FILES.log), "a", 0o640);
  try {
    const options: Options = {
      cwd,
      detached: true,
      cleanup: false,
      reject: false,
      buffer: false,
      extendEnv: false,
      env: { PATH: "/usr/local/bin:/usr/bin:/bin" },
      stdio: ["ignore", inherit(output), inherit(output), inherit(stateFd), "pipe", "pipe", "pipe"],
    };
    const child = execa(program, args, options);
    let alive = true;
    const exited = new Promise<void>((resolve) => {
      const end = () => {
        alive = false;
        resolve();
      };
      child.once("exit", end);
      child.once("error", end);
    });
    void child.catch(() => undefined);
    const channel = (fd: number): Duplex => child.stdio[fd] as unknown as Duplex;
    const channels = [channel(VM_FDS.qmp), channel(VM_FDS.agent), channel(VM_FDS.console)] as const;
    for (const one of channels) one.on("error", () => undefined);
    if (child.pid === undefined) {
      throw new AppError("guest_boot_failed", `${program} cannot be started`);
    }
    const ticks = await startTicks(child.pid).catch((error: unknown) => {
      // Without its start time, the process could never be found again.
      child.kill("SIGKILL");
      throw error;
    });
    const [qmp, agent, console] = channels;
    child.unref();
    return {
      id: { pid: child.pid, startTicks: ticks ?? "" },
      alive: () => alive,
      exited,
      qmp,
      agent,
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
