/** Kills of the daemon and a full disk while a real sandbox falls asleep or wakes. */
import { once } from "node:events";
import { existsSync, watch } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { processesBelow, waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { SmallDisk } from "../support/small-disk.ts";

let disk: SmallDisk;
let daemon: TestDaemon;
let started: Row;
let sandboxes: string;

const get = () => daemon.get("/v1/sandboxes/nap");
const asleep = () => waitFor("its sleep", async () => "asleep_since" in (await get()));
const exec = (script: string) => daemon.cli(["sandbox", "exec", "nap", "--", "sh", "-c", script]);

beforeAll(async () => {
  disk = await SmallDisk.make(512 * 1024 ** 2);
  ({ daemon } = await startWebDaemon([], { dataDir: disk.path }));
  sandboxes = join(daemon.dataDir, "sandboxes");
  const request = { template_id: "web", sandbox_id: "nap", sleep_after_s: 2, timeout_s: 3_600 };
  started = (await daemon.request("POST", "/v1/sandboxes", request)).body;
  await exec("echo memory >/dev/shm/note; echo disk >/tmp/note");
});
afterAll(async () => {
  await daemon.request("DELETE", "/v1/sandboxes/nap");
  await daemon.remove();
  await disk.remove();
});

async function expectWhole(): Promise<void> {
  const { end_at, ports } = started;
  expect(await get()).toMatchObject({ status: "RUNNING", end_at, ports });
  await fetchSandbox(started, "/health");
  expect(await exec("cat /dev/shm/note /tmp/note")).toMatchObject({ stdout: "memory\ndisk\n" });
}

/** Kills the daemon when the name appears in the folder, and starts the next daemon. */
async function killAt(dir: string, name: string): Promise<void> {
  const watcher = watch(dir);
  const seen = new EventTarget();
  watcher.on("change", (_event, changed) => {
    if (changed !== name) return;
    daemon.signal("SIGKILL");
    watcher.close();
    seen.dispatchEvent(new Event("killed"));
  });
  await once(seen, "killed");
  await daemon.kill();
  await daemon.start();
}

it.each([
  ["its state is being saved", "paused.new"],
  ["its state is saved", "paused"],
])("a sandbox survives a kill of the daemon when %s", async (_when, name) => {
  // A command keeps it awake until the watch has begun.
  const holding = exec("busybox mkfifo /tmp/go; cat /tmp/go; rm /tmp/go");
  await waitFor("the command", async () => (await exec("test -p /tmp/go")).code === 0);
  const killed = killAt(join(sandboxes, "nap"), name);
  await Promise.all([exec("echo >/tmp/go"), holding, killed]);
  await expectWhole();
});

it.each([
  ["its new VM is starting", ".next-nap"],
  ["its folders are being swapped", ".gone-nap"],
])("a sandbox survives a kill of the daemon when %s", async (_when, name) => {
  await asleep();
  await Promise.all([killAt(sandboxes, name), daemon.cli(["sandbox", "resume", "nap"])]);
  await expectWhole();
  await asleep();
  expect(await processesBelow(sandboxes)).toEqual([]);
});

it("a sandbox sleeps on while the disk is full, and runs on if it cannot be saved", async () => {
  await asleep();
  await disk.fill();
  expect((await exec("true")).code).not.toBe(0);
  expect(existsSync(join(sandboxes, "nap/paused"))).toBe(true);
  await disk.free();
  const holding = exec("busybox mkfifo /dev/shm/go; cat /dev/shm/go");
  await waitFor("the command", async () => (await exec("test -p /dev/shm/go")).code === 0);
  await exec("busybox sync");
  await disk.fill();
  await Promise.all([exec("echo >/dev/shm/go"), holding]);
  await daemon.says("sandbox-sleep", 120_000);
  await disk.free();
  await expectWhole();
});
