/** The daemon survives all problems of its log's destination. */
import { execFileSync, spawn, type ChildProcess } from "node:child_process";
import { closeSync, constants, createReadStream, openSync } from "node:fs";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, expect, it } from "vitest";
import { buildExecutable } from "../support/build.ts";
import { waitFor } from "../support/daemon.ts";
import { longTest } from "../support/long.ts";

let dir = "";
let child: ChildProcess | undefined;

afterEach(async () => {
  child?.kill("SIGKILL");
  await rm(dir, { recursive: true, force: true });
});

/** Starts a daemon that logs to `fd`, and closes `fd` here. @returns its address */
async function startOver(fd: number): Promise<string> {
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

const lostLines = async (url: string): Promise<number> => {
  const text = await (await fetch(`${url}/metrics`)).text();
  return Number(/^templatecenter_log_lines_lost_total (\d+)$/m.exec(text)?.[1]);
};

/** Writes more long lines than a pipe and the daemon can hold. */
async function logMuch(url: string): Promise<void> {
  for (let bytes = 0; bytes < 512 * 1024; bytes += 4 * 1024) {
    await (await fetch(`${url}/v1/jobs/${"x".repeat(4 * 1024)}`)).text();
  }
  expect(await lostLines(url)).toBeGreaterThan(0);
}

async function endsWell(): Promise<void> {
  const ended = new Promise((resolve) => child?.once("exit", resolve));
  child?.kill("SIGTERM");
  expect(await ended).toBe(0);
}

it("on a full disk, the daemon continues and counts the lost lines", async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-log-"));
  const url = await startOver(openSync("/dev/full", "w"));
  await logMuch(url);
  await endsWell();
});

longTest("a reader that stops, disconnects and returns does not delay the daemon", async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-log-"));
  const pipe = join(dir, "pipe");
  execFileSync("mkfifo", [pipe]);
  const idle = openSync(pipe, constants.O_RDONLY | constants.O_NONBLOCK);
  const url = await startOver(openSync(pipe, "w"));
  await logMuch(url);
  closeSync(idle);
  expect((await fetch(`${url}/v1/jobs`)).status).toBe(200);
  let text = "";
  const reader = createReadStream(pipe, "utf8").on("data", (part) => (text += String(part)));
  const line = await waitFor("the line about lost ones", () =>
    text.split("\n").find((one) => one.includes("log lines could not be written")),
  );
  const { lines } = JSON.parse(line) as { lines: number };
  expect(lines).toBe(await lostLines(url));
  await endsWell();
  reader.destroy();
});
