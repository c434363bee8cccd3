/** What real guests do with orphans, a lack of memory, kernel modules, and commands in a pause. */
import { createHash, randomBytes } from "node:crypto";
import { describe, expect, test } from "vitest";
import type { GuestProcess, OutputReader } from "../../../src/domain/index.ts";
import { shareGuests } from "./guests.ts";

const on = shareGuests();

async function start(sandboxId: string, script: string, hasInput = false): Promise<GuestProcess> {
  const command = { argv: ["/bin/sh", "-c", script], env: [], user: "", workingDir: "/", hasInput };
  return (await on.driver.guest(sandboxId)).start(command);
}

async function readAll(output: OutputReader) {
  const parts: Uint8Array[] = [];
  for (;;) {
    const next = await output.next();
    if (next.done === true) return { bytes: Buffer.concat(parts), ...next.value };
    parts.push(next.value.bytes);
  }
}

async function run(sandboxId: string, script: string) {
  const { bytes, ...end } = await readAll((await start(sandboxId, script)).output());
  return { text: bytes.toString(), ...end };
}

describe("a command's orphan", () => {
  test("is not left to process 1, and is gone when it has ended", async () => {
    await on.restore("one");
    const pid = Number((await run("one", "sleep 1000 > /dev/null 2>&1 & echo $!")).text);
    const parent = `cat /proc/$(busybox awk '{ print $4 }' /proc/${pid}/stat)/comm`;
    expect((await run("one", `${parent}; kill ${pid}`)).text).toBe("reaper\n");
    await expect.poll(async () => (await run("one", `kill -0 ${pid}`)).code).toBe(1);
    const reapers = () => run("one", "cat /proc/[0-9]*/comm | busybox grep -c reaper");
    await expect.poll(async () => (await reapers()).text).toBe("1\n");
  });

  test("leaves the command its output and its end when the reaper is killed", async () => {
    await on.restore("one");
    const found = await run("one", "kill -9 $PPID; sleep 1; echo alive");
    expect(found.text).toBe("alive\n");
  });
});

test("commands that fill the memory are killed before the sandbox's own command", async () => {
  await on.restore("one");
  const script = `cat /proc/1/oom_score_adj /proc/self/oom_score_adj
    for n in $(busybox seq 30); do busybox dd if=/dev/zero bs=3M count=1 2> /dev/null | sleep 5 & done
    wait`;
  expect((await run("one", script)).text).toMatch(/^0\n1000\n/);
  const readKills = async () => {
    const log = Buffer.from((await on.driver.commandLog("one")).bytes).toString();
    return [...new Set(log.match(/(?<=Killed process.*)oom_score_adj:\d+/g))];
  };
  await expect.poll(readKills).toEqual(["oom_score_adj:1000"]);
  expect((await run("one", "cat /proc/1/comm")).text).toBe("httpd\n");
});

test("modules are loaded when a device is opened, or a link is created", async () => {
  await on.restore("one");
  const list = "busybox cut -d' ' -f1 /proc/modules | busybox grep -Ex 'fuse|tun|loop|bridge|veth'";
  expect((await run("one", list)).text).toBe("");
  const script = `set -e; : <> /dev/fuse; : <> /dev/net/tun; : <> /dev/loop-control
    busybox ip link add first type bridge & busybox ip link add second type bridge; wait $!
    busybox ip link add type veth; ${list} | busybox sort`;
  expect(await run("one", script)).toMatchObject({ text: "bridge\nfuse\nloop\ntun\nveth\n" });
});

describe("a command with a reader", () => {
  const resume = () => on.driver.resume({ sandboxId: "one", guest: on.guest });
  const sha256 = (bytes: Buffer) => createHash("sha256").update(bytes).digest("hex");

  test("loses no byte of its input or output in pauses", async () => {
    await on.restore("one");
    const copying = await start("one", "cat; exit 3", true);
    const reading = readAll(copying.output());
    const sent: Buffer[] = [];
    const state = { isDone: false };
    const writing = (async () => {
      while (!state.isDone) {
        const part = randomBytes(100_000);
        sent.push(part);
        if (!(await copying.write(part))) return;
      }
      copying.endInput();
    })();
    for (let pauses = 1; pauses <= 3; pauses++) {
      const before = sent.length;
      await expect.poll(() => sent.length).toBeGreaterThan(before + 5);
      await on.driver.pause({ sandboxId: "one" });
      expect(await on.processes()).toEqual([]);
      await resume();
    }
    state.isDone = true;
    await writing;
    const { bytes, code } = await reading;
    expect([sha256(bytes), code]).toEqual([sha256(Buffer.concat(sent)), 3]);
    await run("one", "echo after the pauses > /proc/1/fd/1");
    const readLog = async () => Buffer.from((await on.driver.commandLog("one")).bytes).toString();
    await expect.poll(readLog).toContain("after the pauses");
  });

  test("fails when its paused sandbox is deleted, and at the pause if it asks for that", async () => {
    await on.restore("one");
    const sleeping = await start("one", "sleep 1000");
    const patient = readAll(sleeping.output()).catch((error: unknown) => error);
    const hasty = readAll(sleeping.output({ untilPause: true })).catch((error: unknown) => error);
    await on.driver.pause({ sandboxId: "one" });
    expect(await hasty).toMatchObject({ code: "sandbox_unavailable" });
    expect(await Promise.race([patient, Promise.resolve("waits")])).toBe("waits");
    await on.driver.remove("one");
    expect(await patient).toMatchObject({ code: "sandbox_unavailable" });
  });
});
