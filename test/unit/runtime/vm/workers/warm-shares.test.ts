/** How a large host's warm pool and starts are divided. Real workers are in e2e/vm-workers. */
import { expect, test } from "vitest";
import type { VmWorker } from "../../../../../src/runtime/vm/workers/vm-worker.ts";
import { WarmShares } from "../../../../../src/runtime/vm/workers/warm-shares.ts";
import { toGuestSpec, type DriverSnapshot } from "../../../../../src/domain/index.ts";

const guest = toGuestSpec({ containers: [] });
const toKind = (templateId: string) => ({
  snapshot: { templateId, dir: templateId } as DriverSnapshot,
  guest,
});
const [web, base] = [toKind("web"), toKind("base")];

function createHost(count: number) {
  const sizes = Array.from({ length: count }, () => 0);
  const workers = sizes.map((_, index) => {
    const warm = async (_snapshot: unknown, _guest: unknown, size: number) => (sizes[index] = size);
    const remote = { driver: { warm } };
    const use = (work: (driver: typeof remote) => unknown) => work(remote);
    return { index, sandboxes: new Set(), remote, use } as unknown as VmWorker;
  });
  const shares = new WarmShares(workers);
  /** @returns the worker's index, and the function that ends the start */
  const begin = (start = web, served = start) => {
    const worker = shares.choose(start);
    const onEnded = shares.noteStart(start, worker);
    worker.sandboxes.add(String(worker.sandboxes.size));
    return { index: worker.index, end: () => onEnded(served) };
  };
  return { sizes, workers, shares, begin };
}

test("the shares add up to the pool's size, and a smaller pool uses no further worker", async () => {
  const { sizes, shares } = createHost(4);
  await shares.warm(web.snapshot, guest, 6);
  expect(sizes).toEqual([2, 2, 1, 1]);
  await shares.warm(web.snapshot, guest, 2, { onlyShrinks: true });
  expect(sizes).toEqual([1, 1, 0, 0]);
  await shares.warm(web.snapshot, guest, 0);
  expect(sizes).toEqual([0, 0, 0, 0]);
});

test("a burst takes the warm VMs first, and then spreads over all workers", async () => {
  const { shares, begin } = createHost(4);
  await shares.warm(web.snapshot, guest, 2);
  expect(Array.from({ length: 8 }, () => begin().index)).toEqual([0, 1, 2, 3, 0, 1, 2, 3]);
});

test("the first start of an image goes to a worker with a warm base", async () => {
  const { shares, workers, begin } = createHost(3);
  for (const worker of workers.slice(0, 2)) worker.sandboxes.add("earlier");
  await shares.warm(base.snapshot, guest, 1);
  workers[2]?.sandboxes.add("a").add("b");
  expect(begin(toKind("image"), base).index).toBe(2);
});

test("starts one after another each find a warm VM, and still fill all workers evenly", async () => {
  const { sizes, workers, shares, begin } = createHost(24);
  await shares.warm(web.snapshot, guest, 4);
  for (let started = 0; started < 2_000; started++) {
    const { index, end } = begin();
    expect(sizes[index]).toBeGreaterThan(0);
    end();
  }
  const counts = workers.map(({ sandboxes }) => sandboxes.size);
  expect(Math.max(...counts) - Math.min(...counts)).toBeLessThanOrEqual(17);
  expect(sizes.reduce((sum, size) => sum + size)).toBe(4);
});
