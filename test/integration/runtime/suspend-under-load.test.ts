/** Suspends guests with a full socket, a lost connection to the agent, or busy devices. */
import { createHash } from "node:crypto";
import { connect } from "node:net";
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { PAGE_BYTES, readSavedMemory } from "../../../src/runtime/memory/saved-memory.ts";
import { ProcessMemory } from "../../../src/runtime/qemu/memory/guest-memory.ts";
import { suspendGuest } from "../../../src/runtime/qemu/suspend.ts";
import { WrittenPages } from "../../../src/runtime/qemu/memory/written-pages.ts";
import { backingFile } from "../../../src/runtime/vm/folders/vm-folder.ts";
import { realClock } from "../../support/real-clock.ts";
import { shareGuests, shell } from "./guests.ts";
import { fork, resume } from "./saved-guests.ts";
import { startStreaming } from "./streaming-guest.ts";

const on = shareGuests();
afterEach(() => void vi.restoreAllMocks());

test("a sandbox that was paused with a full socket resumes", async () => {
  await (await startStreaming(on, "paused")).stall();
  await on.driver.pause({ sandboxId: "paused" });
  await resume(on, "paused");
  expect(await shell(on.driver, "paused", "echo up")).toBe("up\n");
});

test("a guest that has lost output at a hang-up can be saved again and again", async () => {
  const { vm, stall, untilPort } = await startStreaming(on, "cut");
  await stall();
  vm.process.agent.destroy();
  await untilPort("throttle off");
  await fork(on, "cut", "child");
  await fork(on, "child", "grandchild");
  expect(await shell(on.driver, "grandchild", "echo up")).toBe("up\n");
});

/** Leaves the guest as a daemon does that is killed during a save. */
async function hangUpWhileSuspended(sandboxId: string) {
  const { vm, qmp, untilPort } = await startStreaming(on, sandboxId);
  const reconnect = vi.spyOn(vm, "connectAgent").mockRejectedValue(new Error("not yet"));
  vi.spyOn(vm.process.agent.pause(), "resume").mockReturnThis();
  await untilPort("throttle on");
  await qmp.execute("stop");
  vm.process.agent.destroy();
  await expect.poll(() => qmp.monitor("info chardev")).toMatch(/agent: filename=disconnected/);
  await qmp.execute("cont");
  return { allowConnections: () => reconnect.mockRestore() };
}

test("a guest that lost its daemon while suspended with a full socket responds", async () => {
  (await hangUpWhileSuspended("orphan")).allowConnections();
  expect(await shell(on.driver, "orphan", "echo up")).toBe("up\n");
  await fork(on, "orphan", "heir");
});

test("such a guest can be paused before the daemon has connected to it again", async () => {
  await hangUpWhileSuspended("early");
  await on.driver.pause({ sandboxId: "early" });
  await resume(on, "early");
  expect(await shell(on.driver, "early", "echo up")).toBe("up\n");
});

const LOADS = [
  "cat /dev/hwrng",
  "cat /dev/zero > /dev/console",
  "head -c 2000000 /dev/zero > /srv/written; sync",
  "head -c 16000000 /dev/zero > /dev/shm/freed; rm /dev/shm/freed",
];

test("no device writes to the memory of a suspended guest, whatever the host does", async () => {
  const loops = LOADS.map((load) => `while :; do ${load}; done > /dev/null 2>&1 &`);
  const script = `truncate -s 1G /srv/large; ${loops.join(" ")}`;
  const { sandbox, vm, qmp, stall, untilPort } = await startStreaming(on, "still", script);
  const request = () => {
    const socket = connect(sandbox.ports["80"]!).on("error", () => undefined);
    socket.write("GET /large HTTP/1.0\r\n\r\n");
    onTestFinished(() => void socket.destroy());
    return socket.resume();
  };
  const download = request();
  await expect.poll(() => download.bytesRead).toBeGreaterThan(100_000);
  const pages = await WrittenPages.open(sandbox.pid!, await readSavedMemory(vm.dir, backingFile));
  const memory = await ProcessMemory.open(sandbox.pid!, pages, undefined);
  onTestFinished(() => memory.close().then(() => pages.close()));
  const { read } = await memory.take();
  const digestMemory = async () => {
    const digest = createHash("sha256");
    for (const { page, count } of await pages.list()) {
      const bytes = Buffer.alloc(count * PAGE_BYTES);
      read(page, bytes);
      digest.update(`${page}`).update(bytes);
    }
    return digest.digest("hex");
  };

  await stall();
  await suspendGuest(qmp, realClock);
  const before = await digestMemory();
  await untilPort("throttle off");
  download.resetAndDestroy();
  request();
  vm.process.agent.write("input");
  vm.process.agent.destroy();
  (await vm.connectAgent()).end("input");
  // Each response takes QEMU's main loop through another turn.
  for (let turns = 0; turns < 50; turns++) await vm.status(60_000);
  expect(await digestMemory()).toBe(before);
  // Kernels that cannot scan for written pages get the same list.
  expect(await pages.readEntries()).toEqual(await pages.list());
});
