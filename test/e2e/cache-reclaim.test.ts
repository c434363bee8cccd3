/** Real guests return their cold cache of files while their host has ample memory. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { operate } from "../support/customers.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { guestDaemon, startWebDaemon } from "../support/guest-daemon.ts";
import { sharedFolder } from "../support/shared.ts";
import { scaled } from "../support/time-scale.ts";
import { writeImageFor } from "../support/two-architectures.ts";
import { fill, STOP_BALLOON, watchGuest } from "./setup/guest-memory.ts";

let daemon: TestDaemon;

beforeAll(async () => void ({ daemon } = await startWebDaemon()));
afterAll(() => daemon.remove());

async function startContainer(flags = "") {
  const image = await sharedFolder("demo-image", async (dir) => {
    await assembleDemoImage(dir);
  });
  const output = await operate(daemon, `run -d ${flags}oci:${image}:demo`);
  return watchGuest(daemon, /sb-\w+/.exec(output)![0]);
}

it("a busy guest returns a file that it has used once, and keeps a file that it uses again", async () => {
  const { daemon: keeping } = await startWebDaemon(["--keep-guest-caches"]);
  onTestFinished(() => keeping.remove());
  await keeping.request("POST", "/v1/sandboxes", { template_id: "web", sandbox_id: "keeps" });
  const keeper = watchGuest(keeping, "keeps");
  await keeper.sh(fill("/tmp/once", 32));

  const guest = await startContainer();
  await guest.sh(`${fill("/tmp/often", 16)}; busybox cat /tmp/often /tmp/often >/dev/null`);
  await guest.sh(`${fill("/tmp/once", 96)}; echo end >>/tmp/once`);
  await guest.sh("(while :; do busybox cat /tmp/often; busybox sleep 1; done) >/dev/null 2>&1 &");
  const used = await guest.privateMib();
  const hasReturned = async () => (await guest.privateMib()) < used - 70;
  await waitFor("the file's memory to return", hasReturned, scaled(120_000));
  const refaults = await guest.sh("busybox awk '/refault_file/ {print $2}' /proc/vmstat");
  expect(Number(refaults) / 256).toBeLessThan(4);
  expect(await guest.readMib("busybox cat /tmp/once")).toBeGreaterThan(70);
  expect(await guest.sh("busybox tail -c 4 /tmp/once")).toBe("end\n");

  // The other node's guest has had its file for longer.
  expect(await keeper.savedMib()).toBeGreaterThan(32);
  expect(await keeper.readMib("busybox cat /tmp/once")).toBeLessThan(2);
});

it("a pause keeps a file that was used repeatedly, beside a large cold file", async () => {
  const guest = await startContainer();
  await guest.sh(`${fill("/tmp/often", 24)}; busybox cat /tmp/often /tmp/often >/dev/null`);
  await guest.sh(fill("/tmp/once", 160));
  expect(await guest.savedMib()).toBeLessThan(24 + 30);
  expect(await guest.readMib("busybox cat /tmp/often")).toBeLessThan(2);
});

it("a pause finds free pages in memory that was added above 4 GiB, also after the daemon's restart", async () => {
  const guest = await startContainer("--memory 4096 --shm-size 256m ");
  const sum = "busybox md5sum /dev/shm/kept";
  const kept = await guest.sh(`busybox head -c 8000000 /dev/urandom >/dev/shm/kept; ${sum}`);
  await guest.sh(STOP_BALLOON);
  const before = await guest.savedMib();
  await guest.sh(`${fill("/dev/shm/big", 128)}; ${fill("/tmp/big", 64)}; rm /dev/shm/big`);
  await daemon.stop();
  await daemon.start();
  expect(await guest.savedMib()).toBeLessThan(before + 20);
  expect(await guest.sh(sum)).toBe(kept);
});

it("a guest that hides its kernel's files gets no new file, and is saved whole", async () => {
  await daemon.request("POST", "/v1/sandboxes", { template_id: "web", sandbox_id: "hides" });
  const guest = watchGuest(daemon, "hides");
  await guest.sh(`for dir in fs/cgroup kernel; do busybox mount -t tmpfs none /sys/$dir; done
    echo 0x1000 1024 >/sys/kernel/vmcoreinfo; ${fill("/tmp/big", 32)}`);
  expect(await guest.savedMib()).toBeGreaterThan(32);
  expect(await guest.sh("ls /sys/fs/cgroup")).toBe("");
});

it("an arm64 guest's pause leaves out free pages and cold files too", async () => {
  const env = { TEMPLATECENTER_ARCHITECTURES: "arm64" };
  const arm = await guestDaemon(
    ["--p2p-listen", "/ip4/127.0.0.1/tcp/0", "--sandbox-pool-size", "0"],
    { env },
  );
  const dir = await mkdtemp(join(tmpdir(), "tc-arm-image-"));
  onTestFinished(() => arm.remove().finally(() => rm(dir, { recursive: true })));
  await arm.start();
  await operate(
    arm,
    `run -d --name arm --cpus 1 --memory 512m ${await writeImageFor(dir, "arm64")}`,
  );
  const guest = watchGuest(arm, String((await arm.get("/v1/sandboxes/arm"))["sandbox_id"]));
  const sum = "busybox md5sum /dev/shm/kept";
  const kept = await guest.sh(`busybox head -c 2000000 /dev/urandom >/dev/shm/kept; ${sum}`);
  await guest.sh(
    `${STOP_BALLOON}; ${fill("/dev/shm/big", 48)}; ${fill("/tmp/big", 48)}; rm /dev/shm/big`,
  );
  expect(await guest.savedMib()).toBeLessThan(35);
  expect(await guest.sh(sum)).toBe(kept);
});
