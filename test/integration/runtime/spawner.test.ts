/** The spawner starts real programs, reports their exits, and ends with its thread. */
import { execFileSync, spawnSync } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { afterAll, describe, expect, onTestFinished, test } from "vitest";
import { endProcess, isAlive, startTicks } from "../../../src/system/processes/process-id.ts";
import {
  SpawnerProcess,
  type Child,
  type SpawnRequest,
} from "../../../src/runtime/qemu/process/spawner-process.ts";
import { startSpawner as startProgram } from "../../../src/runtime/qemu/process/spawner-start.ts";
import { spawnDetached } from "../../../src/runtime/qemu/process/spawner.ts";
import { underTest } from "../../support/native.ts";
import { realClock } from "../../support/real-clock.ts";
import { steppedClock } from "../../support/stepped-clock.ts";
import { scaled } from "../../support/time-scale.ts";
import { startTypeScript } from "../../support/ts-process.ts";

const cwd = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), "tc-spawner-")));
afterAll(() => fs.rmSync(cwd, { recursive: true }));

const toRequest = (program: string, args: string[] = [], more: Partial<SpawnRequest> = {}) => ({
  ...({ program, args, cwd, env: {}, descriptors: ["channel", "channel"] } as const),
  ...more,
});
const CAT = toRequest("/bin/cat");

const readStatus = (pid: number, field: string) =>
  new RegExp(`^${field}:\\t(.*)$`, "m").exec(fs.readFileSync(`/proc/${pid}/status`, "utf8"))?.[1];
const parentOf = (pid: number) => Number(readStatus(pid, "PPid"));
const listDescriptors = (pid: number) => fs.readdirSync(`/proc/${pid}/fd`);
const outputOf = (child: Child) => text(child.channels.at(-1)!);

async function endWithTest(pid: number) {
  const id = { pid, startTicks: (await startTicks(pid)) ?? "" };
  onTestFinished(() => endProcess(id, realClock));
  return id;
}

async function expectEcho({ channels: [input, output] }: Child, line: string) {
  input!.write(line);
  expect(String(await once(output!, "data"))).toBe(line);
}

/** Starts a spawner, and a `cat` in it, by which its pid is known. */
async function startSpawner(clock = realClock, program = underTest.spawner, folders = [cwd]) {
  const spawner = new SpawnerProcess(startProgram(folders, program), clock);
  const spawn = async (request: SpawnRequest) => {
    const child = await spawner.spawn(request);
    onTestFinished(() => endProcess(child.id, realClock));
    return child;
  };
  const cat = await spawn(CAT);
  const id = await endWithTest(parentOf(cat.id.pid));
  return { spawner, spawn, cat, id, pid: id.pid };
}

describe("a new process", () => {
  test("has its folder, session, environment and score, and its start time is known", async () => {
    const { spawn } = await startSpawner();
    const env = { ONE: "a=b c", EMPTY: "" };
    const child = await spawn({ ...CAT, env, oomScore: 987 });
    await expectEcho(child, "it runs");
    const { pid } = child.id;
    expect(child.id.startTicks).toBe(await startTicks(pid));
    expect(fs.readlinkSync(`/proc/${pid}/cwd`)).toBe(cwd);
    expect(fs.readFileSync(`/proc/${pid}/stat`, "utf8").split(" ")[5]).toBe(String(pid));
    expect(fs.readFileSync(`/proc/${pid}/environ`, "utf8")).toBe("ONE=a=b c\0EMPTY=\0");
    expect(fs.readFileSync(`/proc/${pid}/oom_score_adj`, "utf8")).toBe("987\n");
  });

  test("inherits neither descriptors nor ignored signals from the daemon", async () => {
    const wrapper = join(cwd, "wrapper");
    const script = `trap '' HUP PIPE CHLD 40; exec '${underTest.spawner}' "$@" 5<"$0" 8<"$0" 30<"$0"`;
    fs.writeFileSync(wrapper, `#!/bin/bash\n${script}\n`, { mode: 0o700 });
    const { cat } = await startSpawner(realClock, wrapper);
    await expectEcho(cat, "it runs");
    expect(listDescriptors(cat.id.pid)).toEqual(["0", "1"]);
    for (const field of ["SigIgn", "SigBlk"]) expect(readStatus(cat.id.pid, field)).toMatch(/^0+$/);
  });

  test("reads and appends to files, and has closed descriptors between them", async () => {
    const { spawn } = await startSpawner();
    fs.writeFileSync(join(cwd, "input"), "read\n");
    const log = { append: "log" };
    const descriptors = ["closed", log, log, "closed", { read: "input" }] as const;
    const script = "/bin/cat <&4; [ -e /proc/$$/fd/3 ] || echo closed >&2";
    for (let run = 0; run < 2; run++)
      await (
        await spawn(toRequest("/bin/sh", ["-c", script], { descriptors }))
      ).exited;
    expect(fs.readFileSync(join(cwd, "log"), "utf8")).toBe("read\nclosed\n".repeat(2));
    expect(fs.statSync(join(cwd, "log")).mode & 0o137).toBe(0);
  });

  test("gets arguments with any characters, and a megabyte of them", async () => {
    const { spawn } = await startSpawner();
    const all = String.fromCharCode(...Array.from({ length: 255 }, (_, at) => at + 1));
    const args = ["", all, "\u{1F600}", "", ...Array<string>(10).fill("x".repeat(100_000)), ""];
    const child = await spawn(toRequest("/usr/bin/printf", ["%s\\0", ...args]));
    expect((await outputOf(child)).split("\0")).toEqual([...args, ""]);
  });

  test("is reaped at its exit, and its channels close although nobody reads them", async () => {
    const { spawn, cat } = await startSpawner();
    const child = await spawn(toRequest("/bin/sh", ["-c", "echo unread; read line"]));
    expect(child.alive()).toBe(true);
    child.channels[0]!.write("\n");
    await child.exited;
    expect([child.alive(), fs.existsSync(`/proc/${child.id.pid}`)]).toEqual([false, false]);
    await expect.poll(() => child.channels.every(({ closed }) => closed)).toBe(true);
    expect(cat.alive()).toBe(true);
    process.kill(cat.id.pid, "SIGKILL");
    await cat.exited;
  });

  test("leaves its orphans to the spawner, which reaps them", async () => {
    const { spawn, pid } = await startSpawner();
    const child = await spawn(toRequest("/bin/sh", ["-c", "/bin/sleep 600 >&- & echo $!"]));
    const orphan = await endWithTest(Number(await outputOf(child)));
    await child.exited;
    expect(parentOf(orphan.pid)).toBe(pid);
    await endProcess(orphan, realClock);
    await expect.poll(() => fs.existsSync(`/proc/${orphan.pid}`)).toBe(false);
  });
});

test.each<[string, Partial<SpawnRequest>]>([
  ["/missing: no such file or directory (ENOENT)", { program: "/missing" }],
  ["/dev/null: permission denied (EACCES)", { program: "/dev/null" }],
  ["/bin/cat: argument list too long (E2BIG)", { args: ["x".repeat(8 * 2 ** 20)] }],
  ["/dev/null: not a directory (ENOTDIR)", { cwd: "/dev/null" }],
  ["absent: no such file or directory (ENOENT)", { descriptors: ["channel", { read: "absent" }] }],
  ['"a\\u0000b" contains a null byte', { args: ["a\0b"] }],
])("a failed start says why, and leaves nothing: %s", async (message, change) => {
  const { spawn, cat, pid } = await startSpawner();
  await expectEcho(cat, "it runs");
  const countSockets = () =>
    listDescriptors(pid).filter((fd) =>
      fs.statSync(`/proc/${pid}/fd/${fd}`, { throwIfNoEntry: false })?.isSocket(),
    ).length;
  await expect(spawn({ ...CAT, ...change })).rejects.toThrow(message);
  // Its listener, that listener's file, its connection to this thread, and the pair for refusals.
  await expect.poll(countSockets).toBe(5);
  await expectEcho(await spawn(CAT), "the next one runs");
});

test("a spawner without free descriptors refuses starts, and recovers", async () => {
  const { spawn, pid } = await startSpawner();
  const limit = (count: number) => execFileSync("prlimit", [`--pid=${pid}`, `--nofile=${count}:`]);
  limit(11);
  await expect(spawn(CAT)).rejects.toThrow("too many open files (EMFILE)");
  limit(256);
  await expectEcho(await spawn(CAT), "it runs");
});

function findSocketFile(pid: number): string {
  const paths = listDescriptors(pid).map((fd) => `/proc/${pid}/fd/${fd}`);
  const isFile = (path: string) =>
    fs.statSync(path, { throwIfNoEntry: false })?.nlink === 0 && fs.statSync(path).isSocket();
  return paths.find(isFile)!;
}

test("a spawner's socket has no name that other users could connect to", async () => {
  const folder = fs.mkdtempSync(join(cwd, "socket-"));
  const { pid } = await startSpawner(realClock, underTest.spawner, [join(cwd, "absent"), folder]);
  const file = findSocketFile(pid);
  expect(fs.readlinkSync(file)).toMatch(new RegExp(`^${folder}/.+ \\(deleted\\)$`));
  expect([fs.statSync(file).mode & 0o077, fs.readdirSync(folder)]).toEqual([0, []]);
  const inodes = listDescriptors(pid).map((fd) =>
    String(fs.statSync(`/proc/${pid}/fd/${fd}`, { throwIfNoEntry: false })?.ino),
  );
  const abstract = fs.readFileSync("/proc/net/unix", "utf8").matchAll(/ (\d+) @/g);
  expect([...abstract].filter(([, inode]) => inodes.includes(inode!))).toEqual([]);
});

test("a spawner closes the connections of its user's other processes", async () => {
  const { spawn, pid } = await startSpawner();
  const script = `net.connect("${findSocketFile(pid)}", () => console.log("connected")).resume()`;
  const { status, stdout } = spawnSync(process.execPath, ["-e", script], {
    timeout: scaled(60_000),
  });
  expect([status, String(stdout)]).toEqual([0, "connected\n"]);
  await expectEcho(await spawn(CAT), "it runs");
});

test.each([
  ["cannot be run", cwd, join(cwd, "missing")],
  ["has no folder for its socket", join(cwd, "missing"), underTest.spawner],
])("a spawner that %s fails the start", async (_, folder, program) => {
  const spawner = new SpawnerProcess(startProgram([folder], program), realClock);
  await expect(spawner.spawn(CAT)).rejects.toThrow(/^the spawner cannot be run: .*ENOENT/);
  expect(spawner.isRunning).toBe(false);
});

describe("when a spawner is killed", () => {
  test("its processes run on, and their exits are noticed with and without channels", async () => {
    const clock = steppedClock();
    const { spawner, spawn, cat, id } = await startSpawner(clock);
    const silent = await spawn(toRequest("/bin/sleep", ["600"], { descriptors: [] }));
    await endProcess(id, realClock);
    await expect.poll(() => spawner.isRunning).toBe(false);
    clock.advance(60_000);
    await expectEcho(cat, "it runs");
    expect([cat.alive(), silent.alive()]).toEqual([true, true]);

    await endProcess(cat.id, realClock);
    await expect.poll(() => cat.channels.every(({ closed }) => closed)).toBe(true);
    clock.advance(5);
    expect([cat.alive(), silent.alive()]).toEqual([false, true]);
    await endProcess(silent.id, realClock);
    clock.advance(5_000);
    await Promise.all([cat.exited, silent.exited]);
  });

  test("a start under way fails, and its process is ended", async () => {
    const { spawn, cat, id, pid } = await startSpawner();
    // The new process waits until the pipe has a writer.
    execFileSync("mkfifo", [join(cwd, "fifo")]);
    const starting = spawn(toRequest("/bin/sleep", ["600"], { descriptors: [{ read: "fifo" }] }));
    const listOthers = () =>
      String(execFileSync("pgrep", ["-P", String(pid)]))
        .match(/\d+/g)!
        .filter((one) => Number(one) !== cat.id.pid);
    await expect.poll(listOthers).toHaveLength(1);
    const child = await endWithTest(Number(listOthers()[0]));
    const failed = expect(starting).rejects.toThrow("the spawner has ended");
    await endProcess(id, realClock);
    fs.writeFileSync(join(cwd, "fifo"), "");
    await failed;
    expect(await isAlive(child)).toBe(false);
  });
});

test("a spawner that does not respond is ended", async () => {
  const clock = steppedClock();
  const { spawn, cat, id } = await startSpawner(clock);
  process.kill(id.pid, "SIGSTOP");
  const starting = spawn(CAT);
  clock.advance(60_000);
  await expect(starting).rejects.toThrow("the spawner did not respond within 60000 ms");
  await expect.poll(() => isAlive(id)).toBe(false);
  await expectEcho(cat, "it runs");
});

describe("the spawner of a thread", () => {
  async function findSpawner(): Promise<number> {
    const cat = await spawnDetached(CAT);
    const pid = parentOf(cat.id.pid);
    await endProcess(cat.id, realClock);
    await cat.exited;
    return pid;
  }

  test("gives each of many starts at once its own channels, and keeps no descriptor", async () => {
    const pid = await findSpawner();
    const before = listDescriptors(pid);
    const numbers = Array.from({ length: 300 }, (_, at) => String(at));
    const run = async (number: string) => {
      const child = await spawnDetached(toRequest("/bin/sh", ["-c", `read n; echo $n ${number}`]));
      child.channels[0]!.write(`${number}\n`);
      return (await Promise.all([outputOf(child), child.exited]))[0];
    };
    expect(await Promise.all(numbers.map(run))).toEqual(numbers.map((n) => `${n} ${n}\n`));
    expect(await findSpawner()).toBe(pid);
    expect(listDescriptors(pid)).toEqual(before);
    expect(fs.readlinkSync(`/proc/${pid}/cwd`)).toBe("/");
  });

  test("is replaced at the next start after it was killed", async () => {
    const pid = await findSpawner();
    process.kill(pid, "SIGKILL");
    await expect.poll(() => fs.existsSync(`/proc/${pid}`)).toBe(false);
    expect(await findSpawner()).not.toBe(pid);
  });

  async function startUser(mode: string) {
    const user = await startTypeScript("integration/runtime/spawner-user.ts", [mode, cwd]);
    onTestFinished(() => void user.kill("SIGKILL"));
    const exit = once(user, "exit");
    return { user, exit, sleep: await endWithTest(Number(await once(user.stdout!, "data"))) };
  }

  test.each([
    ["its worker is terminated", "worker", "SIGUSR2"],
    ["the daemon is killed", "main", "SIGKILL"],
  ] as const)("ends when %s, and its processes run on", async (_, mode, signal) => {
    const { user, sleep } = await startUser(mode);
    const spawner = await endWithTest(parentOf(sleep.pid));
    expect(parentOf(spawner.pid)).toBe(user.pid);
    user.kill(signal);
    await expect.poll(() => isAlive(spawner)).toBe(false);
    expect(await isAlive(sleep)).toBe(true);
    if (mode === "worker") expect(await startTicks(user.pid!)).toBeDefined();
  });

  test("does not keep the daemon alive", async () => {
    const { exit, sleep } = await startUser("idle");
    expect(await exit).toEqual([0, null]);
    expect(await isAlive(sleep)).toBe(true);
  });
});
