/** When sandboxes sleep and wake, and what a crash or a lack of memory or disk does to them. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { beforeEach, describe, expect, it, onTestFinished } from "vitest";
import {
  AppError,
  CLUSTER,
  type DriverSnapshot,
  type RunSandboxRequest,
  type RuntimeDriver,
  type SleepSetting,
} from "../../../../../../src/domain/index.ts";
import { FakeDriver, openMemoryCatalog, startNode } from "../../../../../support/snapshot-node.ts";
import { steppedClock } from "../../../../../support/stepped-clock.ts";
import { templateValue } from "../../../../../support/storage.ts";

const OWN_BYTES = 100 * 1_048_576;

/** Each running sandbox takes `OWN_BYTES`, and is idle unless it is in `connected`. */
class SleepingDriver extends FakeDriver {
  readonly connected = new Set<string>();
  readonly adopted: string[] = [];

  override asDriver(): RuntimeDriver {
    const driver = super.asDriver();
    const quiet = { unusedMs: Infinity, networkBytes: 0, cpuMs: 0 };
    return {
      ...driver,
      capabilities: { ...driver.capabilities, sleep: true },
      measure: async () => ({ diskBytes: 4_096, ownMemoryBytes: OWN_BYTES }),
      disks: {
        measure: async () => 4_096,
        takeSizeChanges: async () => ({ changed: [], removed: [], size: 0 }),
        takeGuestChanges: async () => ({ changed: [], removed: [], size: 0 }),
        suspend: async () => undefined,
        resume: async () => undefined,
        flush: async () => undefined,
        hasUnflushedVolumes: async () => false,
        stop: async () => undefined,
        stopProcess: async () => undefined,
      },
      sleep: {
        readActivities: async (ids) =>
          new Map(ids.map((id) => [id, { ...quiet, hasConnections: this.connected.has(id) }])),
        begin: async (sandboxId, options) => {
          await driver.pause({ sandboxId }, options);
          this.freeMemory += OWN_BYTES;
          return true;
        },
        adopt: async ({ sandboxId }) => void this.adopted.push(sandboxId),
        end: async () => undefined,
        onDemand: () => undefined,
      },
    };
  }
}

let fake: SleepingDriver;
let clock: ReturnType<typeof steppedClock>;
let node: Awaited<ReturnType<typeof startNode>>;
let restart: () => Promise<void>;

beforeEach(async () => {
  const dir = await mkdtemp(join(tmpdir(), "templatecenter-sleep-"));
  onTestFinished(() => rm(dir, { recursive: true, force: true }));
  const catalog = await openMemoryCatalog();
  const value = templateValue("tpl-1");
  await catalog.merge([{ owner: CLUSTER, kind: "template", id: "tpl-1", version: 1, value }]);
  fake = new SleepingDriver();
  restart = async () => {
    fake.die();
    fake.before = fake.after = () => Promise.resolve();
    clock = steppedClock();
    node = await startNode(catalog, fake, dir, { sandboxClock: clock });
  };
  await restart();
});

const run = (id: string, more: Partial<RunSandboxRequest> = {}, defaultSleep: SleepSetting = {}) =>
  node.sandboxes.run({
    request: { template_id: "tpl-1", sandbox_id: id, ...more },
    templateId: "tpl-1",
    effective: { template_id: "tpl-1" },
    snapshot: { templateId: "tpl-1", dir: "template" } as DriverSnapshot,
    defaultSleep,
  });
const get = (id: string) => node.sandboxes.list([id])[0];
const sleeping = () =>
  node.sandboxes
    .list()
    .flatMap((one) => (one.asleep_since === undefined ? [] : [one.sandbox_id]))
    .sort();
const untilAsleep = (...ids: string[]) => expect.poll(sleeping, { interval: 2 }).toEqual(ids);

async function pass(seconds: number): Promise<void> {
  for (let second = 0; second < seconds; second++) {
    clock.advance(1_000);
    await nextTurn();
  }
}

/** Lets time pass until the driver reaches the step, and keeps the driver there. */
async function stallAt(step: "before" | "after", action = () => pass(10)): Promise<void> {
  const reached = new Promise<void>((resolve) => {
    fake[step] = () => new Promise(() => resolve());
  });
  void action();
  await reached;
}

describe("an idle sandbox", () => {
  it("sleeps by its own setting, else by the default, and otherwise never", async () => {
    await run("own", { sleep_after_s: 4 }, { sleep_after_s: 0 });
    await run("default", {}, { sleep_after_s: 20 });
    await run("never", { sleep_after_s: 0 }, { sleep_after_s: 4 });
    await run("plain");
    await pass(10);
    await untilAsleep("own");
    await pass(20);
    await untilAsleep("default", "own");
    expect([...fake.sandboxes.keys()]).toEqual(["never", "plain"]);
    await node.sandboxes.refresh();
    expect(node.sandboxes.list().map(({ status }) => status)).toEqual(Array(4).fill("RUNNING"));
  });

  it("keeps its deadline, and is ended or paused by it while it sleeps", async () => {
    const { end_at } = await run("ends", { sleep_after_s: 2, timeout_s: 60 });
    await run("pauses", { sleep_after_s: 2, timeout_s: 60, on_timeout: "pause" });
    await pass(5);
    await untilAsleep("ends", "pauses");
    expect(get("ends")).toMatchObject({ end_at });
    fake.before = () => Promise.reject(new Error("neither needs a process"));
    await pass(60);
    await expect.poll(() => node.sandboxes.ended()[0]?.end?.reason).toBe("timed_out");
    await expect.poll(() => get("pauses")?.status).toBe("PAUSED");
    await restart();
    expect([get("pauses")?.status, sleeping()]).toEqual(["PAUSED", []]);
  });

  it("counts with its disk while it sleeps", async () => {
    await run("nap", { sleep_after_s: 2 });
    await pass(5);
    await untilAsleep("nap");
    expect(await node.sandboxes.measureDisks()).toMatchObject([{ bytes: 4_096, status: "PAUSED" }]);
    expect(node.sandboxes.holdings()).toMatchObject([
      { amounts: { disk_bytes: 4_096, sandboxes: 1 } },
    ]);
    await node.sandboxes.wake("nap");
    expect(await node.sandboxes.measureDisks()).toMatchObject([{ status: "RUNNING" }]);
  });

  it("stays awake if it is used while it falls asleep", async () => {
    await run("nap", { sleep_after_s: 2 });
    await stallAt("before");
    await node.sandboxes.wake("nap");
    expect([sleeping(), fake.sandboxes.has("nap")]).toEqual([[], true]);
  });

  it("runs on while the disk is full, and sleeps later", async () => {
    await run("nap", { sleep_after_s: 2 });
    let attempts = 0;
    fake.before = () => Promise.reject(new AppError("snapshot_failed", `full ${++attempts}`));
    await pass(5);
    await expect.poll(() => attempts).toBe(1);
    await pass(30);
    expect([attempts, get("nap")?.status, sleeping()]).toEqual([1, "RUNNING", []]);
    fake.before = () => Promise.resolve();
    await pass(40);
    await untilAsleep("nap");
  });

  it("sleeps on if it cannot be woken, and wakes at a later use", async () => {
    await run("nap", { sleep_after_s: 2 });
    await pass(5);
    await untilAsleep("nap");
    fake.before = () => Promise.reject(new AppError("restore_failed", "the disk is full"));
    await expect(node.sandboxes.wake("nap")).rejects.toMatchObject({ code: "restore_failed" });
    expect(sleeping()).toEqual(["nap"]);
    fake.before = () => Promise.resolve();
    await Promise.all([node.sandboxes.wake("nap"), node.sandboxes.wake("nap")]);
    expect([sleeping(), fake.sandboxes.has("nap")]).toEqual([[], true]);
  });
});

describe("a crash of the daemon", () => {
  it.each([
    ["before", []],
    ["after", ["nap"]],
  ] as const)("%s the state is saved leaves the sandbox RUNNING", async (step, asleep) => {
    const { end_at } = await run("nap", { sleep_after_s: 2, timeout_s: 600 });
    await stallAt(step);
    await restart();
    expect(get("nap")).toMatchObject({ status: "RUNNING", end_at });
    expect([sleeping(), fake.adopted]).toEqual([asleep, asleep]);
  });

  it.each([
    ["before", ["nap"]],
    ["after", []],
  ] as const)("%s the new process runs leaves the sandbox RUNNING", async (step, asleep) => {
    const { end_at } = await run("nap", { sleep_after_s: 2, timeout_s: 600 });
    await pass(5);
    await untilAsleep("nap");
    await stallAt(step, () => node.sandboxes.wake("nap"));
    await restart();
    expect(get("nap")).toMatchObject({ status: "RUNNING", end_at });
    expect(sleeping()).toEqual(asleep);
  });
});

describe("a node without memory", () => {
  beforeEach(async () => {
    await run("plain");
    for (const id of ["idlest", "idle", "busy"]) {
      await run(id, { sleep_after_s: 3_600 });
      await pass(5);
    }
    fake.connected.add("busy");
    await pass(20);
    fake.freeMemory = 0;
  });

  it("puts its idlest sandboxes to sleep for a start, as far as they allow it", async () => {
    expect(node.memory.reclaimable()).toBe(2 * OWN_BYTES);
    await run("first");
    expect(sleeping()).toEqual(["idlest"]);
    await run("second");
    expect(sleeping()).toEqual(["idle", "idlest"]);
    await expect(run("third")).rejects.toMatchObject({ code: "no_capacity" });
    expect(node.memory.reclaimable()).toBe(0);
  });

  it("does that for simultaneous starts", async () => {
    await Promise.all([run("first"), run("second")]);
    expect(sleeping()).toEqual(["idle", "idlest"]);
  });

  it("does that for a wake, and refuses a wake only after that", async () => {
    await run("first");
    await node.sandboxes.wake("idlest");
    expect(sleeping()).toEqual(["idle"]);
    await expect(node.sandboxes.wake("idle")).rejects.toMatchObject({ code: "no_capacity" });
    expect(get("idle")).toMatchObject({ status: "RUNNING" });
  });

  it("puts none to sleep for a request that would still not fit", async () => {
    await expect(node.sandboxes.fork("plain", { count: 3 })).rejects.toMatchObject({
      code: "no_capacity",
    });
    expect(sleeping()).toEqual([]);
  });
});
