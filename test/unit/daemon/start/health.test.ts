import { describe, expect, test } from "vitest";
import {
  createHealth,
  watchLoopLag,
  type HealthDeps,
} from "../../../../src/daemon/start/health.ts";
import {
  refusingStorage,
  storageFrom,
  type Catalog,
  type Clock,
} from "../../../../src/domain/index.ts";

const catalog = (writable: boolean, reason: string): Catalog =>
  ({ health: () => ({ writable, reason, entries: 0 }) }) as unknown as Catalog;
const metrics = { total_bytes: 100, used_bytes: 97, volume_count: 0, snapshot_count: 0 };
const disk = storageFrom(metrics, 1);
const create = (deps: Partial<HealthDeps> = {}) =>
  createHealth({ loopLagMs: () => 0, catalog: catalog(true, ""), storage: () => disk, ...deps });
const failing = (report: { checks: readonly { name: string; ok: boolean; detail: string }[] }) =>
  report.checks.filter(({ ok }) => !ok).map(({ name, detail }) => `${name}: ${detail}`);

describe("health", () => {
  test("is ready with a writable catalog, and says so", () => {
    const health = create();
    expect(health.ready()).toEqual({
      ok: true,
      checks: [
        { name: "catalog", ok: true, detail: "open and writable" },
        { name: "storage", ok: true, detail: "delete_only: 97 % full" },
        { name: "drain", ok: true, detail: "serving" },
      ],
    });
  });
  test("is not ready while the disk refuses writes, with the reason, but alive", () => {
    const health = create({ catalog: catalog(false, "no space left on device") });
    expect(failing(health.ready())).toEqual(["catalog: no space left on device"]);
    expect(health.live().ok).toBe(true);
  });
  test("is not ready while the disk accepts no file, even if the catalog still has space", () => {
    const rejection = "no file can be written: EROFS: read-only file system";
    const health = create({ storage: () => refusingStorage(disk, "EROFS", rejection) });
    expect(failing(health.ready())).toEqual([`storage: delete_only: ${rejection}`]);
  });
  test("is not ready during the stop", () => {
    const health = create();
    health.drain();
    expect(failing(health.ready())).toEqual(["drain: the daemon is stopping"]);
  });
  test("is not alive after the event loop has stood still", () => {
    expect(create({ loopLagMs: () => 4_999 }).live().ok).toBe(true);
    expect(failing(create({ loopLagMs: () => 5_000 }).live())).toEqual(["event-loop: lag 5000 ms"]);
  });
});

describe("the event loop's lag", () => {
  test("is reported to all callers, for one window after the one with the delay", () => {
    let now = 0;
    let due: { at: number; callback: () => void } | undefined;
    const seen: number[] = [];
    const after = (ms: number, callback: () => void) => (due = { at: now + ms, callback });
    const clock = { after, monotonic: () => now } as unknown as Clock;
    const lag = watchLoopLag(clock, (ms) => seen.push(ms));
    const run = (untilMs: number, stallMs = 0) => {
      while (due !== undefined && due.at <= untilMs) {
        now = due.at + stallMs;
        stallMs = 0;
        due.callback();
      }
    };
    run(1_000);
    expect(lag()).toBe(0);
    run(1_100, 300);
    expect(lag()).toBe(300);
    expect(seen).toContain(300);
    run(15_000);
    expect(lag()).toBe(300);
    run(25_000);
    expect(lag()).toBe(0);
  });
});
