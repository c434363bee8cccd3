/** Tests the size of the warm pool that a node requests from its driver. */
import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { PoolDemand } from "../../../../../../src/daemon/control/sandboxes/pools/pool-demand.ts";
import { toGuestSpec, type DriverSnapshot } from "../../../../../../src/domain/index.ts";
import { manualClock, recordedLog } from "../../../../../support/storage.ts";

function node(poolSize: number | "auto" = "auto", cpuCount = 2) {
  const sizes: Record<string, number> = {};
  const host = { freeBytes: 2 ** 31, isBroken: false };
  const [clock, log] = [manualClock(), recordedLog()];
  const demand = new PoolDemand({
    poolSize,
    cpuCount,
    clock,
    log,
    memory: { free: async () => host.freeBytes },
    driver: {
      async warm({ dir }, _guest, size) {
        if (host.isBroken) throw new Error("no QEMU");
        sizes[dir] = size;
      },
    },
  });
  let now = 0;
  const start = async (dir: string, count: number, { exposedPorts = [80], apartMs = 500 } = {}) => {
    const guest = { ...toGuestSpec({ containers: [] }), exposedPorts };
    for (let n = 0; n < count; n++) demand.note({ dir } as DriverSnapshot, guest, (now += apartMs));
    await setImmediate();
  };
  const burst = (dir: string, count: number) => {
    now += 10_000;
    return start(dir, count, { apartMs: 1 });
  };
  return { sizes, host, clock, log, demand, start, burst };
}

test("processes come with demand, and go when it is over", async () => {
  const { sizes, clock, start } = node();
  await start("a", 7);
  await start("a", 3, { exposedPorts: [81] });
  expect(sizes).toEqual({ a: 1 });
  await start("a", 1);
  expect(sizes).toEqual({ a: 2 });
  await start("a", 50);
  expect(sizes).toEqual({ a: 4 });
  while (clock.timers.length > 0) clock.fire();
  await setImmediate();
  expect(sizes).toEqual({ a: 0 });
});

test("a node keeps 16 for demand, and gives them up when memory is short", async () => {
  const { sizes, host, start } = node();
  await Promise.all(["a", "b", "c", "d", "e"].map((dir) => start(dir, 20)));
  expect(sizes).toEqual({ a: 4, b: 4, c: 4, d: 4, e: 1 });
  host.freeBytes = 2 ** 29;
  await start("a", 1);
  expect(sizes["a"]).toBe(0);
});

test("the pools of a node with 96 cores grow beyond those of a small node", async () => {
  const { sizes, host, start, burst } = node("auto", 96);
  host.freeBytes = 2 ** 38;
  await start("steady", 100);
  for (const dir of ["bursts", "bursts"]) await burst(dir, 200);
  expect(sizes).toEqual({ steady: 25, bursts: 200 });
  host.freeBytes = 2 ** 31;
  await start("steady", 1);
  expect(sizes["steady"]).toBe(8);
});

test("a burst that repeats gets a pool of its size, which outlasts the pauses between bursts", async () => {
  const { sizes, host, clock, burst } = node();
  host.freeBytes = 2 ** 36;
  await burst("a", 50);
  expect(sizes).toEqual({ a: 4 });
  await burst("a", 20);
  expect(sizes).toEqual({ a: 20 });
  for (const timer of clock.timers.filter(({ ms }) => ms === 30_000)) {
    clock.timers.splice(clock.timers.indexOf(timer), 1);
    timer.callback();
  }
  await setImmediate();
  expect(sizes).toEqual({ a: 20 });
  while (clock.timers.length > 0) clock.fire();
  await setImmediate();
  expect(sizes).toEqual({ a: 0 });
});

test.for([
  [2 ** 36, { a: 50, b: 14 }],
  [2 ** 31, { a: 8, b: 4 }],
] as const)("the pools for bursts share a limit, with %d bytes free", async ([free, expected]) => {
  const { sizes, host, burst } = node();
  host.freeBytes = free;
  for (const dir of ["a", "a", "b", "b"]) await burst(dir, 50);
  expect(sizes).toEqual(expected);
});

test("a fixed number stays from the first sandbox on, and is tried again after a failure", async () => {
  const { sizes, host, clock, log, start } = node(2);
  host.isBroken = true;
  await start("a", 1);
  expect(log.lines).toMatchObject([{ level: "warn" }]);
  host.isBroken = false;
  await start("a", 1);
  expect([sizes, clock.timers]).toEqual([{ a: 2 }, []]);
});

test("nothing waits with a size of 0, or at a node that stops", async () => {
  const [off, stopping] = [node(0), node()];
  const starts = [off.start("a", 20), stopping.start("a", 20)];
  stopping.demand.close();
  await Promise.all(starts);
  expect([off.sizes, stopping.sizes, stopping.clock.timers]).toEqual([{}, {}, []]);
});

test("the four templates that were started last keep one VM each", async () => {
  const { sizes, start } = node();
  for (const dir of "abcdae") await start(dir, 1);
  expect(sizes).toEqual({ a: 1, b: 0, c: 1, d: 1, e: 1 });
});

test("the standby outlasts demand, follows a new base, and yields when memory is short", async () => {
  const { sizes, host, clock, demand, start } = node();
  const keep = async (dir: string) => {
    demand.keepStandby({ snapshot: { dir } as DriverSnapshot, guest: toGuestSpec({}) }, 2);
    await setImmediate();
  };
  await keep("old");
  await start("old", 16, { exposedPorts: [] });
  expect(sizes).toEqual({ old: 4 });
  while (clock.timers.length > 0) clock.fire();
  await setImmediate();
  expect(sizes).toEqual({ old: 2 });
  await keep("new");
  expect(sizes).toEqual({ old: 0, new: 2 });
  host.freeBytes = 2 ** 29;
  await keep("new");
  expect(sizes).toEqual({ old: 0, new: 0 });
});
