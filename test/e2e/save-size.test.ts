/** Saves of real guests leave out free pages, and the cold files that the disk has. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { operate } from "../support/customers.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { fill, packMib, STOP_BALLOON, watchGuest } from "./setup/guest-memory.ts";

let daemon: TestDaemon;

beforeAll(async () => void ({ daemon } = await startWebDaemon()));
afterAll(() => daemon.remove());

async function start(sandbox_id: string) {
  await daemon.request("POST", "/v1/sandboxes", { template_id: "web", sandbox_id });
  const guest = watchGuest(daemon, sandbox_id);
  await guest.sh(STOP_BALLOON);
  return guest;
}

it("a pause leaves out free pages, also those that an earlier pause has saved", async () => {
  const guest = await start("frees");
  const sum = "busybox md5sum /dev/shm/kept";
  const kept = await guest.sh(`busybox head -c 2000000 /dev/urandom >/dev/shm/kept; ${sum}`);
  // A page of each MiB stays in use, so that no kernel's balloon finds a block to report.
  await guest.sh(`cd /dev/shm; ${fill("one", 1)}
    for n in $(busybox seq 30); do busybox cp one part$n; done; busybox truncate -s 1 part*`);
  expect(await guest.savedMib()).toBeLessThan(15);
  await guest.sh(fill("/dev/shm/big", 30));
  expect(await guest.savedMib()).toBeGreaterThan(30);
  await guest.sh("rm /dev/shm/big");
  expect(await guest.savedMib()).toBeLessThan(15);
  expect(await guest.sh(sum)).toBe(kept);
});

it("a pause leaves out a written file, and a fork shares that cache", async () => {
  const guest = await start("writes");
  await guest.sh(fill("/tmp/big", 32));
  const forkId = /sb-\w+/.exec(await operate(daemon, "sandbox fork writes"))![0];
  const fork = watchGuest(daemon, forkId);
  expect(await packMib(fork.dir)).toBeGreaterThan(32);
  expect(await guest.savedMib()).toBeLessThan(15);
  // The fork's own pause keeps what the fork shares.
  await fork.savedMib();
  expect(await fork.readMib("busybox cat /tmp/big")).toBeLessThan(2);
  expect(await guest.sh("busybox md5sum /tmp/big")).toBe(await fork.sh("busybox md5sum /tmp/big"));
});
