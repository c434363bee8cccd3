/** Init ends the processes of a node whose daemon no service manager has told about the shutdown. */
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { Qmp } from "../../src/runtime/qemu/qmp.ts";
import { realClock } from "../../src/system/clock.ts";
import { operate } from "../support/customers.ts";
import { processesBelow, waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";

let daemon: TestDaemon;
beforeAll(async () => {
  ({ daemon } = await startWebDaemon());
  await operate(daemon, "volume create data");
});
afterEach(() => operate(daemon, "rm -f box"));
afterAll(() => daemon.remove());

const exec = async (script: string) =>
  (await daemon.cli(["exec", "box", "sh", "-c", script])).stdout;
const getBox = () => daemon.get("/v1/sandboxes/box");

/** Leaves closed files that only the guest's cache has. */
async function runAndWrite(text: string): Promise<Row> {
  await operate(daemon, "sandbox run web --name box -v data:/data");
  await exec(`for dir in /data /etc /dev/shm; do echo ${text} >$dir/${text}; done`);
  return getBox();
}

async function signalGuests(signal: NodeJS.Signals): Promise<void> {
  for (const pid of await processesBelow(daemon.dataDir)) process.kill(pid, signal);
}

const awaitGuestEnds = () =>
  waitFor("the guests to end", async () => (await processesBelow(daemon.dataDir)).length === 0);

async function expectFiles(text: string): Promise<void> {
  await expect.poll(getBox).toMatchObject({ status: "STOPPED" });
  await operate(daemon, "start box");
  expect(await exec(`cat /data/${text} /etc/${text}`)).toBe(`${text}\n${text}\n`);
}

test("a daemon that gets SIGTERM with its VMs pauses them, and they keep their memory", async () => {
  await runAndWrite("paused");
  await signalGuests("SIGTERM");
  daemon.signal("SIGTERM");
  await daemon.says("the sandboxes are paused");
  daemon.signal("SIGTERM");
  expect(await daemon.exited).toBe(0);
  await awaitGuestEnds();
  await daemon.start();
  await expect.poll(() => exec("cat /dev/shm/paused")).toBe("paused\n");
});

test.each([
  ["running", "SIGTERM"],
  ["suspended", "SIGHUP"],
] as const)(
  "without a daemon, a %s guest flushes before its VM obeys %s",
  async (state, signal) => {
    const { sandbox_id } = await runAndWrite(state);
    await daemon.kill();
    if (state === "suspended") {
      const qmp = await Qmp.open(
        join(daemon.dataDir, "sandboxes", String(sandbox_id), "qmp.sock"),
        realClock,
      );
      await qmp.execute("stop").finally(() => qmp.close());
    }
    await signalGuests(signal);
    await awaitGuestEnds();
    await daemon.start();
    await expectFiles(state);
  },
);

test("a VM that alone gets a signal flushes and ends beside its daemon", async () => {
  const { pid } = await runAndWrite("alone");
  process.kill(Number(pid), "SIGINT");
  await expect.poll(getBox).toMatchObject({ end: { reason: "killed" } });
  await expectFiles("alone");
});
