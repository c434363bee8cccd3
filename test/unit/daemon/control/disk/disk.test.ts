import { describe, expect, test } from "vitest";
import {
  AppError,
  RECORD_LEVEL,
  STORAGE_THRESHOLDS,
  STORAGE_TTL_SECONDS,
  refusingStorage,
  storageFrom,
  unknownStorage,
  type NodeFact,
  type NodeStorage,
} from "../../../../../src/domain/index.ts";
import type { DiskMeter } from "../../../../../src/daemon/control/disk/meter.ts";
import { createSpace, snapshotBytes } from "../../../../../src/daemon/control/disk/space.ts";
import { createStorageView } from "../../../../../src/daemon/control/disk/view.ts";
import { realClock } from "../../../../support/real-clock.ts";
import { silentLog } from "../../../../support/ui-site.ts";

const NOW = 1_000_000;
const MIB = 1024 ** 2;
const disk = (used_bytes: number, total_bytes: number, seconds = NOW): NodeStorage =>
  storageFrom({ total_bytes, used_bytes, volume_count: 0, snapshot_count: 0 }, seconds);

describe("the storage of all nodes", () => {
  const view = (
    facts: Record<string, NodeStorage>,
    responses: Record<string, NodeStorage>,
    self = "",
    { down = [] as string[], old = [] as string[] } = {},
  ) => {
    const walked: string[] = [];
    const requested: string[] = [];
    const clock = { seconds: NOW };
    const made = createStorageView({
      nodes: {
        self,
        all: () =>
          Object.entries(facts).map(
            ([node_id, storage]) =>
              ({
                node_id,
                node_ip: "",
                healthy: !down.includes(node_id),
                storage,
                record_level: RECORD_LEVEL - Number(old.includes(node_id)),
              }) as NodeFact,
          ),
      },
      isUp: (nodeId) => !down.includes(nodeId),
      diskRpc: {
        async measureDataFolder(nodeId) {
          walked.push(nodeId);
          return { bytes: 7, parts: { images: 7 }, measured_at: clock.seconds };
        },
        async measure(nodeId) {
          requested.push(nodeId);
          const response = responses[nodeId];
          if (response === undefined) throw new AppError("peer_unreachable", "no answer");
          return { ...response, last_updated_at: clock.seconds };
        },
      },
      clock: { now: () => clock.seconds * 1_000, monotonic: () => clock.seconds * 1_000 },
    });
    return { ...made, requested, walked, clock };
  };

  test("requests values again that are unknown or outdated, and only for those", async () => {
    const facts = { b: disk(10, 100), a: unknownStorage("io error", NOW) };
    const one = view(facts, { a: disk(20, 100), b: disk(90, 100) });
    const [a, b] = (await one.refresh({ force: false })).items;
    expect(one.requested).toEqual(["a"]);
    expect(a).toMatchObject({ mode: "healthy", usage_pct: 20, writable: true });
    expect(b).toMatchObject({ usage_pct: 10 });
    await one.refresh({ force: false });
    expect(one.requested).toEqual(["a"]);
    one.clock.seconds += STORAGE_TTL_SECONDS + 1;
    const later = await one.refresh({ force: false });
    expect(one.requested.sort()).toEqual(["a", "a", "b"]);
    expect(later.items[1]).toMatchObject({ mode: "reject", writable: false });
  });

  test("a refresh queries all nodes, and returns the data together with the first error", async () => {
    const one = view({ a: disk(10, 100), b: disk(10, 100) }, { a: disk(30, 100) });
    const { items, error } = await one.refresh({ force: true });
    expect(one.requested).toEqual(["a", "b"]);
    expect(items.map(({ mode }) => mode)).toEqual(["healthy", "unknown"]);
    expect(items[1]).toMatchObject({ usage_pct: 10, last_error: "no answer", writable: false });
    expect(error).toBe("b: no answer");
    // The node counts as unknown, so it is queried again although its fact is fresh.
    await one.refresh({ force: false });
    expect(one.requested).toEqual(["a", "b", "b"]);
  });

  test("measures this node's own disk each time", async () => {
    const full = refusingStorage(disk(10, 100), "ENOSPC", "no room");
    const one = view({ a: disk(10, 100), b: disk(10, 100) }, { a: full }, "a");
    const { items } = await one.refresh({ force: false });
    expect(one.requested).toEqual(["a"]);
    expect(items[0]).toMatchObject({ mode: "delete_only", healthy: false, writable: false });
    expect(items[1]).toMatchObject({ mode: "healthy", healthy: true, writable: true });
  });

  test("concurrent requests share one response, and a newer fact replaces it", async () => {
    const facts: Record<string, NodeStorage> = { a: unknownStorage("x", NOW) };
    const one = view(facts, { a: disk(30, 100) });
    await Promise.all([one.refresh({ force: true }), one.refresh({ force: true })]);
    expect(one.requested).toEqual(["a"]);
    facts["a"] = disk(50, 100, NOW + 1);
    expect((await one.refresh({ force: false })).items[0]).toMatchObject({ usage_pct: 50 });
  });

  test("a report is at most two seconds old, and its readers share the queries", async () => {
    const responses = { a: disk(30, 100) };
    const one = view({ a: disk(10, 100) }, responses);
    const read = async () => (await one.measure({ force: false })).items[0];
    await Promise.all([read(), read()]);
    responses.a = disk(31, 100);
    one.clock.seconds += 1;
    expect(await read()).toMatchObject({ usage_pct: 30, data_folder: { bytes: 7 } });
    expect([one.requested, one.walked]).toEqual([["a"], ["a"]]);
    one.clock.seconds += 1;
    expect(await read()).toMatchObject({ usage_pct: 31, last_updated_at: NOW + 2 });
  });

  test("a node that is down keeps its last report with that report's time", async () => {
    const [down, responses] = [[] as string[], { a: disk(30, 100) } as Record<string, NodeStorage>];
    const one = view({ a: disk(10, 100) }, responses, "", { down });
    await one.measure({ force: false });
    down.push("a");
    delete responses["a"];
    one.clock.seconds += 300;
    const old = {
      mode: "unknown",
      usage_pct: 30,
      last_updated_at: NOW,
      data_folder: { measured_at: NOW },
    };
    expect(await one.measure({ force: false })).toMatchObject({
      items: [old],
      error: "a: a is down",
    });
    expect(one.requested).toEqual(["a"]);
    expect(await one.measure({ force: true })).toMatchObject({
      items: [old],
      error: "a: no answer",
    });
  });

  test("a node of the previous release gets only the question that it knows", async () => {
    const one = view({ a: disk(10, 100) }, { a: disk(30, 100) }, "", { old: ["a"] });
    const list = await one.measure({ force: true });
    expect(list).toEqual({ items: [expect.objectContaining({ usage_pct: 30 })] });
    expect(one.walked).toEqual([]);
  });
});

describe("reserving space for big writes", () => {
  const GIB = 1024 ** 3;
  const spaceFor = (first: NodeStorage) => {
    const state = { storage: first, nowMs: 0 };
    const meter: DiskMeter = {
      thresholds: STORAGE_THRESHOLDS,
      latest: () => state.storage,
      measure: async () => state.storage,
    };
    const refused: string[] = [];
    const onRefused = (what: string) => refused.push(what);
    const clock = {
      ...realClock,
      monotonic: () => state.nowMs,
      sleep: async (ms: number) => void (state.nowMs += ms),
    };
    const space = createSpace({ nodeId: "a", meter, clock, log: silentLog, onRefused });
    return { space, state, refused };
  };
  const LOW = { code: "disk_space_low" };

  test("reserved space is not given out again until it is written or released", async () => {
    const { space, state, refused } = spaceFor(disk(0, GIB));
    const reservation = await space.reserve(600 * MIB, "build");
    await expect(space.reserve(600 * MIB, "fetch")).rejects.toMatchObject(LOW);
    expect(refused).toEqual(["fetch"]);
    (await space.reserve(300 * MIB, "fetch")).release();
    // Written bytes no longer count as free on the disk, so the reservation must not count them
    // again.
    reservation.wrote(500 * MIB);
    state.storage = disk(500 * MIB, GIB);
    const second = await space.reserve(400 * MIB, "fetch");
    second.release();
    second.release();
    reservation.release();
    await expect(space.reserve(500 * MIB, "fetch")).resolves.toBeDefined();
  });

  test("some space stays free, and the error says how much is needed and available", async () => {
    const { space } = spaceFor(disk(0, 100 * MIB));
    await expect(space.reserve(100 * MIB, "build")).rejects.toMatchObject({
      ...LOW,
      meta: { needed: 100 * MIB, available: 99 * MIB },
    });
  });

  test("space is reclaimed first when it is short", async () => {
    const { space, state } = spaceFor(disk(80 * MIB, 100 * MIB));
    const requested: number[] = [];
    space.onShort(async (bytes) => {
      requested.push(bytes);
      state.storage = disk(40 * MIB, 100 * MIB);
      return true;
    });
    await expect(space.reserve(50 * MIB, "build")).resolves.toBeDefined();
    expect(requested).toEqual([31 * MIB]);
  });

  test("space is reclaimed again when other writes have taken the freed space", async () => {
    const { space, state } = spaceFor(disk(87, 100));
    const later = [86, 85, 83];
    space.onShort(async () => {
      state.storage = disk(later.shift()!, 100);
      return true;
    });
    await space.assertWritable();
    expect(later).toEqual([]);
  });

  test("a write is retried after a slow first attempt to free space", async () => {
    const { space, state } = spaceFor(disk(87, 100));
    space.onShort(async () => {
      if (state.nowMs === 0) state.nowMs = 20_000;
      if (state.nowMs > 30_000) state.storage = disk(80, 100);
      return true;
    });
    await expect(space.assertWritable()).resolves.toBeUndefined();
  });

  test.each([
    ["at once if too little can be removed", false, 0],
    ["after 15 seconds if removed files keep their space", true, 15],
  ])("a write is refused %s", async (_name, hasFreedEnough, seconds) => {
    const { space, state } = spaceFor(disk(80 * MIB, 100 * MIB));
    space.onShort(async () => hasFreedEnough);
    await expect(space.reserve(50 * MIB, "save")).rejects.toMatchObject(LOW);
    expect(Math.round(state.nowMs / 1_000)).toBe(seconds);
  });

  test("delete_only refuses writes unless reclaiming brings the disk below reject", async () => {
    const { space, state } = spaceFor(disk(96, 100));
    await expect(space.reserve(1, "fetch")).rejects.toMatchObject({ code: "storage_not_writable" });
    space.onShort(async (bytes) => {
      expect(bytes).toBe(11);
      state.storage = disk(80, 100);
      return true;
    });
    await expect(space.reserve(1, "fetch")).resolves.toBeDefined();
  });

  test.each(["start", "save", "merge"] as const)(
    "a %s needs only its bytes on a full disk, unless no file can be written",
    async (what) => {
      const { space, state } = spaceFor(disk(960 * MIB, 1_000 * MIB));
      const requested: number[] = [];
      space.onShort(async (bytes) => {
        requested.push(bytes);
        return false;
      });
      (await space.reserve(30 * MIB, what)).release();
      expect(requested).toEqual([]);
      await expect(space.reserve(41 * MIB, what)).rejects.toMatchObject(LOW);
      state.storage = refusingStorage(disk(10, 100), "EROFS", "read-only");
      await expect(space.reserve(1, what)).rejects.toMatchObject({ code: "storage_not_writable" });
    },
  );

  test("only a start may use the last hundredth of the disk", async () => {
    const { space } = spaceFor(disk(995 * MIB, 1_000 * MIB));
    await expect(space.reserve(2 * MIB, "save")).rejects.toMatchObject(LOW);
    await expect(space.reserve(2 * MIB, "start")).resolves.toBeDefined();
  });

  test("space is reclaimed when inodes are short, but not on a read-only disk", async () => {
    const { space, state } = spaceFor(refusingStorage(disk(10, 100), "ENOSPC", "no inodes"));
    const requested: number[] = [];
    space.onShort(async (bytes) => {
      requested.push(bytes);
      return false;
    });
    await expect(space.reserve(1, "build")).rejects.toMatchObject({ code: "storage_not_writable" });
    expect(requested).toEqual([1]);
    state.storage = refusingStorage(disk(10, 100), "EROFS", "read-only");
    await expect(space.reserve(1_000, "build")).rejects.toMatchObject({
      code: "storage_not_writable",
    });
    expect(requested).toEqual([1]);
  });

  test("with an unknown disk, builds are allowed and snapshots are refused", async () => {
    const { space } = spaceFor(unknownStorage("io error", NOW));
    await expect(space.reserve(GIB, "build")).resolves.toBeDefined();
    await expect(space.assertWritable()).rejects.toMatchObject({ code: "storage_not_writable" });
  });

  test("a guest's snapshot needs space for all of its memory", () => {
    expect(snapshotBytes({ memoryMib: 256 })).toBeGreaterThan(256 * MIB);
  });
});
