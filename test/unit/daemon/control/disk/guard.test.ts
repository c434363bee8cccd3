/** Tests which guests the node suspends or stops, with a disk and a clock that the test moves. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, test } from "vitest";
import { DiskGuard } from "../../../../../src/daemon/control/disk/guard.ts";
import { WorkQueues } from "../../../../../src/system/work/work-queues.ts";
import { ChangeSource, type AppError, type WritingGuest } from "../../../../../src/domain/index.ts";
import { recordedLog } from "../../../../support/storage.ts";
import { steppedClock } from "../../../../support/stepped-clock.ts";

const MIB = 1024 ** 2;

/** A node with a disk of 1,000 MiB, of which 100 are the reserve. `P/NAME` belongs to project P. */
function startNode(freeMib: number, limitMib?: number) {
  const [clock, log] = [steppedClock(), recordedLog()];
  const world = { freeMib, limitMib, elsewhereMib: 0, scans: 0, questions: 0 };
  const guests = new Map<string, WritingGuest>();
  const source = new ChangeSource<WritingGuest>();
  const stopped = new Map<string, { reason: AppError; signal: AbortSignal }>();
  const waiting = new Map<string, AppError>();
  const resume = async (key: string) => {
    waiting.delete(key);
    guests.set(key, { ...guests.get(key)!, isWaiting: false });
  };
  const projectOf = ({ key }: WritingGuest) => (key.includes("/") ? key.split("/")[0] : undefined);
  const { queue } = new DiskGuard({
    nodeId: "a",
    clock,
    log,
    queues: new WorkQueues({ clock, log }),
    disks: {
      takeGuestChanges: async ({ isFull }) => (world.scans++, source.take(guests, isFull)),
      async suspend(key, reason) {
        waiting.set(key, reason);
        guests.set(key, { ...guests.get(key)!, isWaiting: true });
      },
      resume,
      stop: async (key, reason, { signal }) => void stopped.set(key, { reason, signal }),
    },
    readFileSystems: async () => [
      { hasDisks: true, hasVolumes: true, freeBytes: world.freeMib * MIB, totalBytes: 1_000 * MIB },
    ],
    relieve: async () => undefined,
    findProject: projectOf,
    quotas: {
      limits: () => ({
        max_disk_bytes: world.limitMib === undefined ? null : world.limitMib * MIB,
      }),
      async measureDisk(project) {
        world.questions++;
        const own = [...guests.values()].filter((one) => projectOf(one) === project && !one.isBoot);
        return own.reduce((sum, { diskBytes }) => sum + diskBytes, world.elsewhereMib * MIB);
      },
    },
  });
  queue.start();
  const pass = async (seconds: number) => {
    for (let step = 0; step < seconds * 10; step++) {
      clock.advance(100);
      await nextTurn();
    }
  };
  const write = async (key: string, mib: number, more: Partial<WritingGuest> = {}) => {
    const known = guests.get(key);
    const sizes = { diskBytes: (known?.diskBytes ?? 0) + mib * MIB, volumeBytes: 0 };
    guests.set(key, { key, sandboxId: key, isBoot: false, isSuspended: false, ...sizes, ...more });
    world.freeMib -= mib + (more.volumeBytes ?? 0) / MIB;
    await pass(2);
  };
  return { world, write, pass, waiting, resume, stopped, stoppedKeys: () => [...stopped.keys()] };
}

test("only the guest that writes on beyond the quota is stopped", async () => {
  const { write, pass, stopped, stoppedKeys } = startNode(900, 50);
  await write("acme/full", 45);
  await write("globex/other", 45);
  await write("acme/big", 30);
  expect(stoppedKeys()).toEqual([]);
  await write("acme/big", 10);
  await write("acme/full", 5);
  await pass(20);
  expect(stoppedKeys()).toEqual(["acme/big"]);
  expect(stopped.get("acme/big")?.reason).toMatchObject({
    code: "quota_exceeded",
    meta: { project: "acme", quota: "max_disk_bytes", limit: 50 * MIB, used: 85 * MIB },
  });
});

test("what the project has on other nodes counts, and small writes add up", async () => {
  const { world, write, stoppedKeys } = startNode(900, 500);
  await write("acme/slow", 1);
  world.elsewhereMib = 500;
  for (let mib = 0; mib < 40; mib++) await write("acme/slow", 1);
  expect(stoppedKeys()).toEqual(["acme/slow"]);
});

test("a lower limit stops no guest for its earlier writes", async () => {
  const { world, write, pass, stoppedKeys } = startNode(900);
  await write("acme/old", 300);
  expect(world.questions).toBe(0);
  world.limitMib = 10;
  await pass(20);
  await write("acme/old", 20);
  expect(stoppedKeys()).toEqual([]);
  await write("acme/old", 20);
  expect(stoppedKeys()).toEqual(["acme/old"]);
});

test("the boot of a template counts for its project", async () => {
  const { write, stoppedKeys } = startNode(900, 50);
  await write("acme/boot", 90, { isBoot: true });
  expect(stoppedKeys()).toEqual(["acme/boot"]);
});

test("only the guest that writes into the reserve waits, also through a volume", async () => {
  const { world, write, pass, waiting, stoppedKeys } = startNode(900);
  await write("early", 790);
  await write("late", 0, { volumeBytes: 40 * MIB });
  await write("early", 3);
  expect([...waiting.keys()]).toEqual(["late"]);
  expect(waiting.get("late")).toMatchObject({
    code: "disk_space_low",
    message: expect.stringContaining("it wrote 30.0 MiB into the reserve, and 70.0 MiB are free"),
  });
  world.freeMib = 99;
  await pass(20);
  expect([...waiting.keys()]).toEqual(["late"]);
  world.freeMib = 101;
  await pass(2);
  expect([waiting.size, stoppedKeys()]).toEqual([0, []]);
});

test("a waiting guest that its user stops may flush, and waits again before the disk is full", async () => {
  const { write, pass, waiting, resume, stoppedKeys } = startNode(100);
  await write("deaf", 20);
  await resume("deaf");
  await pass(2);
  await write("deaf", 35);
  expect(waiting.size).toBe(0);
  await write("deaf", 10);
  expect([[...waiting.keys()], stoppedKeys()]).toEqual([["deaf"], []]);
});

test("a boot in the reserve is stopped, and ended at once if it writes on", async () => {
  const { write, stopped } = startNode(100);
  await write("deaf", 20, { isBoot: true });
  await write("deaf", 30, { isBoot: true });
  expect(stopped.get("deaf")?.signal.aborted).toBe(false);
  await write("deaf", 15, { isBoot: true });
  expect(stopped.get("deaf")?.signal.aborted).toBe(true);
});

test("a guest that a full disk has suspended is left alone", async () => {
  const { write, waiting, stoppedKeys } = startNode(50);
  await write("held", 50, { isSuspended: true });
  expect([waiting.size, stoppedKeys()]).toEqual([0, []]);
});

test("an idle node measures its guests rarely, and asks no other node", async () => {
  const { world, write, pass } = startNode(900, 500);
  await write("acme/idle", 1);
  const before = { ...world };
  await pass(60);
  expect(world.scans - before.scans).toBeLessThanOrEqual(6);
  expect(world.questions).toBe(before.questions);
});
