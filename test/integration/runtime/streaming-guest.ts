/** A guest that writes output without end. Tests must restore the mocks that this installs. */
import { join } from "node:path";
import { expect, onTestFinished, vi } from "vitest";
import { VM_FILES } from "../../../src/runtime/qemu/command.ts";
import { ProcessMemory } from "../../../src/runtime/qemu/memory/guest-memory.ts";
import { Qmp } from "../../../src/runtime/qemu/qmp.ts";
import { OwnQemuVm } from "../../../src/runtime/qemu/vm.ts";
import { ProgramHold } from "../../../src/runtime/vm/guests/program-hold.ts";
import { realClock } from "../../support/real-clock.ts";
import { shell, type Guests } from "./guests.ts";

/** How long the daemon leaves the agent's socket unread after the guest has been stopped. */
const STALL_MS = 200;

export async function startStreaming(on: Guests, sandboxId: string, script = "true") {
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
    // As with an earlier agent. The confirmation of a hold would follow all other output.
    vi.spyOn(ProgramHold.prototype, "begin").mockResolvedValue();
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
