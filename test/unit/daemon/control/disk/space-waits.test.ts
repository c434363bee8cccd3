import { afterEach, beforeEach, expect, it, vi } from "vitest";
import { SpaceWaits } from "../../../../../src/daemon/control/disk/space-waits.ts";
import { createSpace, withSpace } from "../../../../../src/daemon/control/disk/space.ts";
import {
  AppError,
  STORAGE_THRESHOLDS,
  errorText,
  storageFrom,
  type Waiter,
} from "../../../../../src/domain/index.ts";
import { realClock as clock } from "../../../../../src/system/clock.ts";
import { silentLog } from "../../../../support/ui-site.ts";

const MIB = 1024 ** 2;
const HOUR_MS = 3_600_000;

beforeEach(() => void vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "performance"] }));
afterEach(() => void vi.useRealTimers());

/** A disk of 1,000 MiB, with other data, images in use and unused images. */
function createNode(sizes: { other?: number; inUse?: number; unused?: number }) {
  const disk = { other: 0, inUse: 0, unused: 0, ...sizes };
  const measure = async () => {
    const used_bytes = (disk.other + disk.inUse + disk.unused) * MIB;
    return storageFrom(
      { total_bytes: 1_000 * MIB, used_bytes, volume_count: 0, snapshot_count: 0 },
      0,
    );
  };
  const meter = { thresholds: STORAGE_THRESHOLDS, latest: () => undefined, measure };
  const space = createSpace({ nodeId: "a", meter, clock, log: silentLog });
  space.onShort(
    async (bytes) => {
      const isEnough = bytes <= disk.unused * MIB;
      disk.unused = Math.max(0, disk.unused - bytes / MIB);
      return isEnough;
    },
    () => (disk.inUse + disk.unused) * MIB,
  );
  const waits = new SpaceWaits({ nodeId: "a", clock, space });
  const pull = (mib: number, write = () => clock.sleep(5_000), more = {}) => {
    const seen = { state: "working" };
    const waiter: Waiter = {
      pause: ({ message }) => (seen.state = message),
      resume: async () => void (seen.state = "working"),
    };
    const options = { signal: new AbortController().signal, waiter, limitMs: HOUR_MS, ...more };
    waits
      .run(() => withSpace(space, mib * MIB, write, "build"), options)
      .then(
        () => (seen.state = "done"),
        (error: unknown) => (seen.state = `failed: ${errorText(error)}`),
      );
    return seen;
  };
  return { disk, space, pull };
}

it("pulls that fit only one at a time all end", async () => {
  const { pull } = createNode({});
  const pulls = Array.from({ length: 12 }, () => pull(600));
  await vi.advanceTimersByTimeAsync(4_000);
  expect(pulls[1]?.state).toMatch(/^waiting for 600.0 MiB of disk space on node a/);
  await vi.advanceTimersByTimeAsync(120_000);
  expect(new Set(pulls.map(({ state }) => state))).toEqual(new Set(["done"]));
});

it.each([700, 970])(
  "a pull waits while images in use take %i MiB, and a smaller pull passes it",
  async (inUse) => {
    const { disk, pull } = createNode({ inUse });
    const [large, small] = [pull(800), pull(350)];
    await vi.advanceTimersByTimeAsync(20_000);
    expect(small.state).toMatch(/^waiting/);
    Object.assign(disk, { inUse: 500, unused: inUse - 500 });
    await vi.advanceTimersByTimeAsync(20_000);
    expect([large.state, small.state]).toEqual([expect.stringMatching(/^waiting/), "done"]);
    Object.assign(disk, { inUse: 0, unused: 500 });
    await vi.advanceTimersByTimeAsync(10_000);
    expect(large.state).toBe("done");
  },
);

it("a pull that can never fit fails soon, with sizes and a remedy", async () => {
  const pulls = [
    createNode({ other: 600, inUse: 100 }).pull(500),
    createNode({ other: 970 }).pull(1),
  ];
  await vi.advanceTimersByTimeAsync(5_000);
  expect(pulls[0]?.state).toMatch(
    /^failed: .* 500.0 MiB are needed on node a, 290.0 MiB are free; delete/,
  );
  expect(pulls[1]?.state).toMatch(/^failed: node a accepts no new data.*enlarge the disk/);
});

it("an image that is larger than the disk evicts nothing", async () => {
  const { disk, pull } = createNode({ unused: 500 });
  const huge = pull(2_000);
  await vi.advanceTimersByTimeAsync(5_000);
  expect([huge.state, disk.unused]).toEqual([expect.stringMatching(/^failed/), 500]);
});

it("a wait ends at its limit, at an abort, and when another node has room", async () => {
  const { pull } = createNode({ inUse: 800 });
  const stop = new AbortController();
  let isElsewhere = false;
  const pulls = [
    { limitMs: 25_000 },
    { signal: stop.signal },
    { hasAlternative: () => isElsewhere },
    {},
  ].map((options) => pull(500, undefined, options));
  const states = () => pulls.map(({ state }) => state.slice(0, 4)).join();
  await vi.advanceTimersByTimeAsync(20_000);
  expect(states()).toBe("wait,wait,wait,wait");
  stop.abort();
  isElsewhere = true;
  await vi.advanceTimersByTimeAsync(20_000);
  expect(states()).toBe("fail,fail,fail,wait");
});

it("an image that outgrows its reservation and fills the disk gets more room each time", async () => {
  const { disk, pull } = createNode({ unused: 800 });
  const write = async () => {
    if (disk.unused > 600) throw Object.assign(new Error("write"), { code: "ENOSPC" });
  };
  const growing = pull(10, write, { writtenBytes: () => (1_000 - disk.unused) * MIB });
  await vi.advanceTimersByTimeAsync(10_000);
  expect([growing.state, disk.unused]).toEqual(["done", 525]);
});

it("unused images make room for a commit in the mode reject", async () => {
  await expect(createNode({ unused: 900 }).space.assertWritable()).resolves.toBeUndefined();
});

it("a pull outwaits a neighbour that does not report its writes", async () => {
  const { disk, pull } = createNode({});
  pull(600, async () => {
    disk.other = 500;
    await clock.sleep(20_000);
    disk.other = 100;
  });
  const next = pull(600);
  await vi.advanceTimersByTimeAsync(30_000);
  expect(next.state).toBe("done");
});

it.each(["image_refused", "snapshot_failed", "guest_boot_failed"] as const)(
  "%s with a text about a full disk fails at once",
  async (code) => {
    const text = "ENOSPC: No space left on device";
    const failing = createNode({}).pull(1, () => Promise.reject(new AppError(code, text)));
    await vi.advanceTimersByTimeAsync(0);
    expect(failing.state).toBe(`failed: ${text}`);
  },
);
