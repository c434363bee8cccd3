/**
 * Starts a spawner. Only the thread that has started a process reaps it, so the main thread does
 * this for the workers, which may end before their spawners.
 */
import { spawn } from "node:child_process";
import type { Socket } from "node:net";
import { getSystemErrorMap } from "node:util";
import { findProgram } from "../../../system/programs.ts";

export interface SpawnerAddress {
  readonly pid: number;
  /** The path of its socket. The first connection is the one for requests. */
  readonly path: string;
}

export function describeErrno(errno: string): string {
  const [name, text] = getSystemErrorMap().get(-Number(errno)) ?? [`errno ${errno}`, "failed"];
  return `${text} (${name})`;
}

/**
 * @param folders the spawner makes its socket in the first that it can write to, and leaves nothing
 * @throws Error with the reason
 */
export function startSpawner(
  folders: readonly string[],
  program = findProgram("spawner"),
): Promise<SpawnerAddress> {
  return new Promise((resolve, reject) => {
    // In its own session, it does not get the signals of the daemon's terminal.
    const child = spawn(program, folders, {
      cwd: "/",
      env: {},
      detached: true,
      stdio: ["ignore", "ignore", "ignore", "pipe"],
    });
    child.on("error", reject).unref();
    const { pid } = child;
    if (pid === undefined) return;
    const report = (child.stdio[3] as Socket).setEncoding("latin1").on("error", reject);
    report.on("close", () => reject(new Error("it has ended")));
    report.once("data", (line: string) => {
      const [event, number = ""] = line.trim().split(" ");
      if (event === "ready") resolve({ pid, path: `/proc/${pid}/fd/${number}` });
      else reject(new Error(describeErrno(number)));
      report.destroy();
    });
  });
}
