/** What a node does about a shortage of memory, and when the paused sandboxes continue. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setImmediate as nextTurn } from "node:timers/promises";
import { beforeEach, expect, it, onTestFinished } from "vitest";
import {
  AppError,
  CLUSTER,
  planMemoryWait,
  toSuspensionPause,
  untilAborted,
  waitsForMemory,
  type Clock,
  type DriverSnapshot,
  type GrowingVm,
  type MemoryBrake,
  type MemoryWait,
  type RunSandboxRequest,
  type RuntimeDriver,
} from "../../../../../../src/domain/index.ts";
import { FakeDriver, openMemoryCatalog, startNode } from "../../../../../support/snapshot-node.ts";
import { steppedClock } from "../../../../../support/stepped-clock.ts";
import { templateValue } from "../../../../../support/storage.ts";

const MIB = 2 ** 20;
const PID = 7;
const LIMIT = { limitBytes: 4_096 * MIB, marginBytes: 512 * MIB, capacityBytes: 3_400 * MIB };

const toVm = (mib: number): GrowingVm => {
  const bytes = mib * MIB;
  return { pid: PID, dir: "", bytes, grownBytes: bytes, isFrozen: true, isReleased: false };
};

/** A host that is short of memory while it has a growing VM. */
class FullHost extends FakeDriver {
  growing: GrowingVm | undefined;
  hasCache = false;
  onShortage = (): void => undefined;
  #onThaw = (): void => undefined;

  readonly brake: MemoryBrake = {
    watch: () => undefined,
    onPressure: () => () => undefined,
    onShortage: (listener) => (this.onShortage = listener),
    read: async () =>
      this.growing && { ...LIMIT, freeBytes: 400 * MIB, isCritical: false, vms: [this.growing] },
    thaw: async () => {
      this.#onThaw();
      return true;
    },
    release: async () => undefined,
    kill: async () => undefined,
  };

  override asDriver(): RuntimeDriver {
    const driver = super.asDriver();
    return {
      ...driver,
      capabilities: { ...driver.capabilities, sleep: true },
      restore: async (input) => Object.assign(await driver.restore(input), { pid: PID }),
      caches: {
        setPressure: () => undefined,
        drop: async () => {
          await new Promise<void>((resolve) => (this.#onThaw = resolve));
          if (this.hasCache) this.growing = undefined;
          return this.hasCache ? 500 * MIB : 0;
        },
      },
      sleep: {
        readActivities: async () => new Map(),
        begin: async (sandboxId, options) => {
          this.growing = undefined;
          await driver.pause({ sandboxId }, options);
          return true;
        },
        adopt: async () => undefined,
        end: async () => undefined,
        onDemand: () => undefined,
      },
    };
  }
}

let host: FullHost;
let clock: ReturnType<typeof steppedClock>;
let node: Awaited<ReturnType<typeof startNode>>;
let restart: () => Promise<void>;

const run = (id: string, more: Partial<RunSandboxRequest> = {}) =>
  node.sandboxes.run({
    request: { template_id: "tpl-1", sandbox_id: id, ...more },
    templateId: "tpl-1",
    effective: { template_id: "tpl-1" },
    snapshot: { templateId: "tpl-1", dir: "template" } as DriverSnapshot,
  });
const get = () => node.sandboxes.find("box")!;
const isWaiting = () => waitsForMemory(get());

async function pass(seconds: number): Promise<void> {
  for (let ms = 0; ms < seconds * 1_000; ms += 100) {
    clock.advance(100);
    await nextTurn();
  }
}

/** The sandbox then waits for 1,000 MiB. */
async function fillHost(): Promise<void> {
  host.freeMemory = 0;
  host.growing = toVm(800);
  host.onShortage();
  await pass(2);
}

beforeEach(async () => {
  const dir = await mkdtemp(join(tmpdir(), "templatecenter-memory-"));
  onTestFinished(() => rm(dir, { recursive: true, force: true }));
  const catalog = await openMemoryCatalog();
  const value = templateValue("tpl-1");
  await catalog.merge([{ owner: CLUSTER, kind: "template", id: "tpl-1", version: 1, value }]);
  host = new FullHost();
  restart = async () => {
    host.die();
    host.before = host.after = () => Promise.resolve();
    const own = (clock = steppedClock());
    const sleep: Clock["sleep"] = (ms, { signal } = {}) =>
      untilAborted(new Promise<void>((resolve) => own.after(ms, resolve)), signal);
    const sandboxClock = { ...clock, sleep };
    node = await startNode(catalog, host, dir, { sandboxClock, memoryBrake: host.brake });
    node.sandboxes.continueWaiting();
  };
  await restart();
  await run("box", { timeout_s: 600, on_timeout: "pause" });
  await pass(4);
});

it("a frozen guest runs to free its cache, and is then not paused", async () => {
  host.hasCache = true;
  await fillHost();
  expect([host.growing, host.paused.size]).toEqual([undefined, 0]);
});

it("free memory goes to the waiting sandbox before a new sandbox, and its deadline stays", async () => {
  const { end_at } = get();
  await fillHost();
  const request = node.sandboxes.wake("box");
  host.freeMemory = 900 * MIB;
  await pass(1);
  expect([isWaiting(), await node.memory.free()]).toEqual([true, 0]);
  await expect(run("new")).rejects.toThrow("while paused sandboxes wait for memory");
  host.freeMemory = 1_000 * MIB;
  await pass(5);
  await request;
  expect(get()).toMatchObject({ pid: PID, end_at });
  expect(get()).not.toHaveProperty("memory_wait");
  await run("new");
});

it("a sandbox that is deleted just after its wait leaves its memory to a new sandbox", async () => {
  await fillHost();
  host.freeMemory = 1_000 * MIB;
  await pass(1);
  expect([isWaiting(), await node.memory.free()]).toEqual([false, 0]);
  await node.sandboxes.remove("box");
  expect(await node.memory.free()).toBe(1_000 * MIB);
  await run("new");
});

async function crash(id: string): Promise<void> {
  host.sandboxes.delete(id);
  await node.sandboxes.refresh();
}

it.each([
  ["deletion", (id: string) => node.sandboxes.remove(id)],
  ["pause", (id: string) => node.sandboxes.lifecycle.pause(id, {})],
  ["crash", crash],
])("a %s just after a start or a fork frees that sandbox's reserved memory", async (_, end) => {
  const need = node.memory.expectedBytes("tpl-1");
  host.freeMemory = 3 * need;
  await run("new");
  await node.sandboxes.fork("box", { count: 2 });
  const started = node.sandboxes.list().filter(({ sandbox_id }) => sandbox_id !== "box");
  const free = [await node.memory.free()];
  for (const { sandbox_id } of started) {
    await end(sandbox_id);
    free.push(await node.memory.free());
  }
  await pass(4);
  free.push(await node.memory.free());
  expect(free).toEqual([0, need, 2 * need, 3 * need, 3 * need]);
});

it("attempts with too little room become rarer", async () => {
  for (const waitS of [5, 20, 80]) {
    await fillHost();
    host.freeMemory = 600 * MIB;
    await pass(waitS - 3);
    expect(isWaiting()).toBe(true);
    await pass(4);
    expect(isWaiting()).toBe(false);
  }
});

it("a request that has waited for four minutes learns why", async () => {
  await fillHost();
  const failure = node.sandboxes.lifecycle.resume("box", {}).catch((error: unknown) => error);
  await pass(241);
  const message = expect.stringMatching(/waits for memory.*memory limit of 4/);
  expect(await failure).toMatchObject({ code: "no_capacity", message });
  expect(isWaiting()).toBe(true);
});

it.each([
  ["its user", () => node.sandboxes.lifecycle.pause("box", {})],
  ["its timeout", () => pass(600)],
])("a waiting sandbox that %s pauses stays paused", async (_cause, pause) => {
  await fillHost();
  expect(isWaiting()).toBe(true);
  await pause();
  host.freeMemory = 2_000 * MIB;
  await pass(10);
  expect(get().status).toBe("PAUSED");
  expect(get()).not.toHaveProperty("pause_reason");
  expect(await node.memory.free()).toBe(2_000 * MIB);
});

it("a deletion ends the waiting requests and the claim on memory", async () => {
  await fillHost();
  const failure = node.sandboxes.openGuest("box").catch((error: unknown) => error);
  await node.sandboxes.remove("box");
  expect(await failure).toMatchObject({ code: "sandbox_not_found" });
  host.freeMemory = 100 * MIB;
  await run("new");
});

it("after a suspension, a sandbox that has waited runs instead of sleeping", async () => {
  await fillHost();
  expect(isWaiting()).toBe(true);
  expect(toSuspensionPause(get(), get().created_at)).not.toHaveProperty("was_asleep");
});

it.each(["before", "after"] as const)("it continues after a crash %s its save", async (step) => {
  host[step] = () => new Promise(() => undefined);
  await fillHost();
  await restart();
  expect(isWaiting()).toBe(step === "after");
  host.freeMemory = Infinity;
  await pass(2);
  expect(get()).toMatchObject({ status: "RUNNING", pid: PID });
  expect(get()).not.toHaveProperty("pause_reason");
});

it("a guest that cannot be restored gives its requests that error, and keeps its memory", async () => {
  await fillHost();
  const failure = node.sandboxes.wake("box").catch((error: unknown) => error);
  host.before = () => Promise.reject(new AppError("restore_failed", "another processor"));
  host.freeMemory = Infinity;
  await pass(60);
  expect(await failure).toMatchObject({ code: "restore_failed" });
  expect([get().restart_error, host.paused.size]).toEqual(["another processor", 1]);
});

it.each([
  [3_300, 0, 2],
  [2_900, 500, 4],
  [2_000, 1_400, 100],
  [2_000, 0, 100],
])("a guest of %i MiB beside %i MiB of others gets %i of 100 pauses", (mib, others, expected) => {
  const shortage = { ...LIMIT, vms: [toVm(mib), toVm(others)] };
  let [wait, pauses] = [undefined as MemoryWait | undefined, 0];
  while (pauses < 100 && (wait = planMemoryWait(toVm(mib), shortage, wait))) pauses++;
  expect(pauses).toBe(expected);
});
