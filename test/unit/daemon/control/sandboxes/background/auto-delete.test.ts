import { expect, test } from "vitest";
import { SILENT_LOG } from "../../../../../../src/cli/kit/silent-log.ts";
import { createEventHub } from "../../../../../../src/daemon/control/records/events.ts";
import { AutoDelete } from "../../../../../../src/daemon/control/sandboxes/background/auto-delete.ts";
import type { Sandboxes } from "../../../../../../src/daemon/control/sandboxes/sandboxes.ts";
import { WorkQueues } from "../../../../../../src/system/work/work-queues.ts";
import { realRandom } from "../../../../../../src/system/random.ts";
import type { SandboxInfo } from "../../../../../../src/domain/index.ts";
import { aSandbox } from "../../../../../support/fake-http-service.ts";
import { steppedClock } from "../../../../../support/stepped-clock.ts";

/** Starts with sandboxes that a daemon has found at its start. */
function open(...found: Partial<SandboxInfo>[]) {
  const clock = steppedClock();
  const hub = createEventHub(clock, realRandom);
  const rows = new Map(found.map(aSandbox).map((one) => [one.sandbox_id, one]));
  const disk = { isFull: false };
  const sandboxes = {
    list: (ids: readonly string[] = [...rows.keys()]) => ids.flatMap((id) => rows.get(id) ?? []),
    async update(id: string, change: Parameters<Sandboxes["update"]>[1]) {
      const info = rows.get(id)!;
      rows.set(id, { ...info, ...change({ info } as never).fields });
      hub.publish("sandbox", id, {});
    },
    async remove(id: string) {
      if (disk.isFull) throw new Error("the disk is full");
      rows.delete(id);
      hub.publish("sandbox", id, { deleted: true });
    },
  };
  const autoDelete = new AutoDelete({
    sandboxes,
    hub,
    clock,
    queues: new WorkQueues({ clock, log: SILENT_LOG }),
  });
  autoDelete.start();
  async function leftAfter(ms: number): Promise<string[]> {
    clock.advance(ms);
    await new Promise(setImmediate);
    return [...rows.keys()];
  }
  return { autoDelete, disk, leftAfter, sandboxes };
}

test("deletes what has stopped at once, and what needs a client after four minutes", async () => {
  const { leftAfter } = open(
    { sandbox_id: "kept", status: "STOPPED" },
    { sandbox_id: "running", delete_when: "stopped" },
    { sandbox_id: "stopped", delete_when: "stopped", status: "STOPPED" },
    { sandbox_id: "alone", delete_when: "detached" },
    { sandbox_id: "job", delete_when: "detached", main: { runs_unattended: true } },
  );
  expect(await leftAfter(239_000)).toEqual(["kept", "running", "alone", "job"]);
  expect(await leftAfter(1_000)).toEqual(["kept", "running", "job"]);
});

test("keeps a sandbox as long as its client is attached, and retries a deletion", async () => {
  const { autoDelete, disk, leftAfter } = open({
    sandbox_id: "one",
    delete_when: "detached",
    main: { runs_unattended: true },
  });
  const client = autoDelete.attach("one");
  expect(await leftAfter(3_600_000)).toEqual(["one"]);
  disk.isFull = true;
  client?.detach();
  expect(await leftAfter(0)).toEqual(["one"]);
  disk.isFull = false;
  expect(await leftAfter(10_000)).toEqual([]);
});

test("after a lost connection, a command finishes unless its input is open", async () => {
  const { autoDelete, leftAfter, sandboxes } = open(
    { sandbox_id: "shell", delete_when: "detached", main: {} },
    { sandbox_id: "piped", delete_when: "detached", main: {} },
  );
  const [shell, piped] = ["shell", "piped"].map((id) => autoDelete.attach(id));
  piped?.endInput();
  for (const client of [shell, piped]) client?.detach({ mayReturn: true });
  expect(await leftAfter(239_000)).toEqual(["shell", "piped"]);
  expect(await leftAfter(1_000)).toEqual(["piped"]);
  expect(await leftAfter(3_600_000)).toEqual(["piped"]);
  await sandboxes.update("piped", () => ({ fields: { status: "STOPPED" } }));
  expect(await leftAfter(0)).toEqual([]);
});
