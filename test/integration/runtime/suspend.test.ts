/** Nothing changes a suspended guest, so that memory and devices are saved as of one moment. */
import { createHash } from "node:crypto";
import { connect } from "node:net";
import { join } from "node:path";
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { PAGE_BYTES, readSavedMemory } from "../../../src/daemon/runtime/memory/saved-memory.ts";
import { VM_FILES } from "../../../src/daemon/runtime/qemu/command.ts";
import { ProcessMemory } from "../../../src/daemon/runtime/qemu/guest-memory.ts";
import { Qmp } from "../../../src/daemon/runtime/qemu/qmp.ts";
import { suspendGuest } from "../../../src/daemon/runtime/qemu/suspend.ts";
import { OwnQemuVm } from "../../../src/daemon/runtime/qemu/vm.ts";
import { WrittenPages } from "../../../src/daemon/runtime/qemu/written-pages.ts";
import { backingFile } from "../../../src/daemon/runtime/vm/folders/vm-folder.ts";
import { longTest } from "../../support/long.ts";
import { realClock } from "../../support/real-clock.ts";
import { shareGuests, shell } from "./guests.ts";
import { fork, resume } from "./saved-guests.ts";

const on = shareGuests();
afterEach(() => void vi.restoreAllMocks());

/** How long the daemon leaves the agent's socket unread after the guest has been stopped. */
const STALL_MS = 200;

async function startStreaming(sandboxId: string, script = "true") {
  const asked = vi.spyOn(OwnQemuVm.prototype, "forwardedPorts");
  const sandbox = await on.restore(sandboxId);
  const vm = asked.mock.contexts[0] as OwnQemuVm;
  const qmp = await Qmp.open(join(vm.dir, VM_FILES.qmp), realClock);
  onTestFinished(() => qmp.close());
  await shell(on.driver, sandboxId, script);
  const access = await on.driver.guest(sandboxId);
  const argv = ["/bin/cat", "/dev/zero"];
  // Together their windows are larger than the socket's buffer.
  for (let streams = 0; streams < 3; streams++) {
    const output = (await access.start({ argv, env: [], user: "", workingDir: "/" })).output();
    await output.next();
    const read = async () => {
      while ((await output.next()).done !== true);
    };
    read().catch(() => undefined);
  }
  const untilPort = (state: string) =>
    expect.poll(() => qmp.monitor("info qtree")).toContain(state);

  /** Fills the agent's socket, so that QEMU has output left when the guest is next suspended. */
  const stall = async () => {
    const agent = vm.process.agent.pause();
    const held = vi.spyOn(agent, "resume").mockReturnThis();
    await untilPort("throttle on");
    const stopListening = qmp.onEvent(({ event }) => {
      if (event !== "STOP") return;
      stopListening();
      realClock.after(STALL_MS, () => {
        held.mockRestore();
        agent.resume();
      });
    });
    // The worst order for a save: pages are read only when QEMU has sent that output.
    const take = vi.spyOn(ProcessMemory.prototype, "take");
    take.mockImplementation(async function (this: ProcessMemory) {
      take.mockRestore();
      await untilPort("throttle off");
      return this.take();
    });
  };
  return { sandbox, vm, qmp, stall, untilPort };
}

test("a fork starts although the agent's socket was full when its guest was suspended", async () => {
  await (await startStreaming("busy")).stall();
  await fork(on, "busy", "copy");
  for (const id of ["copy", "busy"]) expect(await shell(on.driver, id, "echo up")).toBe("up\n");
});

longTest("a sandbox that was paused with a full socket resumes", async () => {
  await (await startStreaming("paused")).stall();
  await on.driver.pause({ sandboxId: "paused" });
  await resume(on, "paused");
  expect(await shell(on.driver, "paused", "echo up")).toBe("up\n");
});

longTest("a guest that has lost output at a hang-up can be saved again and again", async () => {
  const { vm, stall, untilPort } = await startStreaming("cut");
  await stall();
  vm.process.agent.destroy();
  await untilPort("throttle off");
  await fork(on, "cut", "child");
  await fork(on, "child", "grandchild");
  expect(await shell(on.driver, "grandchild", "echo up")).toBe("up\n");
});

/** Leaves the guest as a daemon does that is killed during a save. */
async function hangUpWhileSuspended(sandboxId: string) {
  const { vm, qmp, untilPort } = await startStreaming(sandboxId);
  const reconnect = vi.spyOn(vm, "connectAgent").mockRejectedValue(new Error("not yet"));
  vi.spyOn(vm.process.agent.pause(), "resume").mockReturnThis();
  await untilPort("throttle on");
  await qmp.execute("stop");
  vm.process.agent.destroy();
  await expect.poll(() => qmp.monitor("info chardev")).toMatch(/agent: filename=disconnected/);
  await qmp.execute("cont");
  return { allowConnections: () => reconnect.mockRestore() };
}

longTest("a guest that lost its daemon while suspended with a full socket responds", async () => {
  (await hangUpWhileSuspended("orphan")).allowConnections();
  expect(await shell(on.driver, "orphan", "echo up")).toBe("up\n");
  await fork(on, "orphan", "heir");
});

longTest("such a guest can be paused before the daemon has connected to it again", async () => {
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

longTest(
  "no device writes to the memory of a suspended guest, whatever the host does",
  async () => {
    const loops = LOADS.map((load) => `while :; do ${load}; done > /dev/null 2>&1 &`);
    const script = `truncate -s 1G /srv/large; ${loops.join(" ")}`;
    const { sandbox, vm, qmp, stall, untilPort } = await startStreaming("still", script);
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
  },
);
