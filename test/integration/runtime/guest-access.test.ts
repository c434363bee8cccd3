/** Large files of real guests, and their clocks. */
import { createHash, randomBytes } from "node:crypto";
import { join } from "node:path";
import { expect, test } from "vitest";
import { realRandom } from "../../../src/system/random.ts";
import { correctClock, measureClock } from "../../../src/runtime/agent/guest-clock.ts";
import { connectAgent } from "../../../src/runtime/qemu/agent-channel.ts";
import { Qmp } from "../../../src/runtime/qemu/qmp.ts";
import { AgentConnections } from "../../../src/runtime/vm/guests/agent-connections.ts";
import { webGuest } from "../../support/guest.ts";
import { realClock } from "../../support/real-clock.ts";
import { bootGuests } from "./guests.ts";
import { createQueues } from "../../support/work.ts";

const on = bootGuests(webGuest({ memoryMib: 512 }));

test("100 MB come back from a sandbox as they were", async () => {
  await on.restore("large");
  const guest = await on.driver.guest("large");
  const sent = createHash("sha256");
  async function* parts() {
    for (let part = 0; part < 100; part++) {
      const bytes = randomBytes(1_000_000);
      sent.update(bytes);
      yield bytes;
      await Promise.resolve();
    }
  }
  // The root filesystem is smaller.
  await guest.write("/dev/shm/large", parts(), { user: "" });
  const received = createHash("sha256");
  for await (const bytes of await guest.read("/dev/shm/large")) received.update(bytes);
  expect(received.digest("hex")).toBe(sent.digest("hex"));
});

test("a clock that is wrong is put right, whichever way", async () => {
  await on.restore("late");
  await on.driver.close({ keepSandboxes: true });
  const folder = (id: string) => join(on.dataDir, "sandboxes", id);
  const qmp = await Qmp.open(join(folder("late"), "qmp.sock"), realClock);
  const openChannel = (id: string) => connectAgent(qmp, folder(id), () => false);
  const agents = new AgentConnections(folder, {
    clock: realClock,
    random: realRandom,
    log: on.log,
    queues: createQueues(realClock),
    isBusy: () => false,
    isDiskFull: () => false,
    diskNote: () => undefined,
    openChannel,
  });
  const { connection } = await agents.get("late");
  for (const seconds of [-5, 3, 3_600]) {
    connection.adjustClock(seconds * 1_000, true);
    expect(Math.abs((await measureClock(connection)).offsetMs / 1_000 - seconds)).toBeLessThan(0.5);
    await correctClock(connection);
    expect(Math.abs((await measureClock(connection)).offsetMs)).toBeLessThan(500);
  }
  await agents.closeAll();
  qmp.close();
  await on.openAgain();
});
