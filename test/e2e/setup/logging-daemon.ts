/** A daemon that logs to a file descriptor of the test. */
import { spawn, type ChildProcess } from "node:child_process";
import { closeSync } from "node:fs";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect } from "vitest";
import { buildExecutable } from "../../support/build.ts";
import { waitFor } from "../../support/daemon.ts";

export let dir = "";
let child: ChildProcess | undefined;

/** Registers this setup's hooks in the calling test file. */
export function useLoggingDaemon(): void {
  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), "tc-log-"));
  });
  afterEach(async () => {
    child?.kill("SIGKILL");
    await rm(dir, { recursive: true, force: true });
  });
}

/** Starts a daemon that logs to `fd`, and closes `fd` here. @returns its address */
export async function startOver(fd: number): Promise<string> {
  const args = ["--data-dir", join(dir, "data"), "--listen", "127.0.0.1:0", "--driver", "rootfs"];
  const all = [await buildExecutable(), "daemon", ...args, "--log-level", "debug"];
  const started = spawn(process.execPath, all, { stdio: ["ignore", fd, fd] });
  child = started;
  closeSync(fd);
  return waitFor("the daemon", async () => {
    if (started.exitCode !== null) throw new Error(`the daemon ended: ${started.exitCode}`);
    const text = await readFile(join(dir, "data/daemon.json"), "utf8").catch(() => "{}");
    return (JSON.parse(text) as { url?: string }).url;
  });
}

export const lostLines = async (url: string): Promise<number> => {
  const text = await (await fetch(`${url}/metrics`)).text();
  return Number(/^templatecenter_log_lines_lost_total (\d+)$/m.exec(text)?.[1]);
};

/** Writes more long lines than a pipe and the daemon can hold. */
export async function logMuch(url: string): Promise<void> {
  for (let bytes = 0; bytes < 512 * 1024; bytes += 4 * 1024) {
    await (await fetch(`${url}/v1/jobs/${"x".repeat(4 * 1024)}`)).text();
  }
  expect(await lostLines(url)).toBeGreaterThan(0);
}

export async function endsWell(): Promise<void> {
  const ended = new Promise((resolve) => child?.once("exit", resolve));
  child?.kill("SIGTERM");
  expect(await ended).toBe(0);
}
