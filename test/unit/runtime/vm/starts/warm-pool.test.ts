/** When the warm pool starts its VMs. Real VMs are in integration/runtime/qemu-guests. */
import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { WarmPool, type WarmVm } from "../../../../../src/runtime/vm/starts/warm-pool.ts";
import { toGuestSpec, type DriverSnapshot } from "../../../../../src/domain/index.ts";
import { manualClock, recordedLog } from "../../../../support/storage.ts";

const guest = toGuestSpec({ containers: [] });
const snapshot = (dir: string) => ({ dir }) as DriverSnapshot;

function createPool(concurrency: number) {
  const [clock, log] = [manualClock(), recordedLog()];
  const pool = new WarmPool({ folder: "/nonexistent/pool", prefix: "", concurrency, clock, log });
  const starting: { name: string; end(error?: Error): void }[] = [];
  const fill = (name: string, size: number) =>
    pool.fill(snapshot(name), guest, size, (dir, signal) => {
      const vm = {
        dir,
        process: { alive: () => true, isOutdated: () => name === "old" },
        kill: async () => undefined,
      };
      return new Promise((resolve, reject) => {
        const end = (error?: Error) => (error ? reject(error) : resolve({ vm } as WarmVm));
        signal.addEventListener("abort", () => end(new Error("aborted")));
        starting.push({ name, end });
      });
    });
  const endFirst = async (error?: Error) => {
    starting.shift()?.end(error);
    await setImmediate();
  };
  return { pool, clock, log, fill, endFirst, names: () => starting.map(({ name }) => name) };
}

test("starts a few VMs at a time, for the emptiest group first", async () => {
  const { fill, endFirst, names } = createPool(2);
  const filling = [fill("a", 3), fill("b", 1)];
  expect(names()).toEqual(["a", "a"]);
  await endFirst();
  expect(names()).toEqual(["a", "b"]);
  for (let left = 3; left > 0; left--) await endFirst();
  await Promise.all(filling);
  expect(names()).toEqual([]);
});

test("replaces a VM only a moment after the start that has taken it", async () => {
  const { pool, clock, fill, endFirst, names } = createPool(1);
  await Promise.all([fill("a", 1), endFirst()]);
  const onEnded = pool.noteStart();
  expect(await pool.take(snapshot("a"), guest)).toBeDefined();
  void fill("a", 1);
  onEnded({ snapshot: snapshot("a"), guest });
  expect(await pool.take(snapshot("a"), guest)).toBeUndefined();
  expect(names()).toEqual([]);
  clock.fire();
  expect(names()).toEqual(["a"]);
});

test("uses one more processor when a start has to wait for a VM", async () => {
  const { pool, fill, endFirst, names } = createPool(1);
  void fill("a", 3);
  expect(names()).toEqual(["a"]);
  pool.noteStart();
  const taking = pool.take(snapshot("a"), guest);
  expect(names()).toEqual(["a", "a"]);
  await endFirst();
  expect(await taking).toBeDefined();
  await pool.close();
});

test("lets a start wait only briefly for a VM that does not get ready", async () => {
  const { pool, clock, log, fill } = createPool(2);
  void fill("a", 2);
  const taking = pool.take(snapshot("a"), guest);
  clock.fire();
  expect([await taking, log.lines]).toEqual([undefined, []]);
});

test("gives up after a failure, until the next start", async () => {
  const { pool, clock, log, fill, endFirst, names } = createPool(1);
  await Promise.all([fill("a", 5), endFirst(new Error("no QEMU"))]);
  expect([names(), log.lines.length]).toEqual([[], 1]);
  pool.noteStart()({ snapshot: snapshot("a"), guest });
  clock.fire();
  expect(names()).toEqual(["a"]);
});

test("closes without waiting for VMs that start or wait for a processor", async () => {
  const { pool, log, fill, names } = createPool(1);
  await Promise.all([fill("a", 2), fill("b", 2), pool.close(), fill("c", 1)]);
  expect([names(), log.lines]).toEqual([["a"], []]);
});

test("gives no sandbox a VM from before an update of the host", async () => {
  const { pool, fill, endFirst } = createPool(1);
  await Promise.all([fill("old", 1), endFirst()]);
  expect(await pool.take(snapshot("old"), guest)).toBeUndefined();
});
