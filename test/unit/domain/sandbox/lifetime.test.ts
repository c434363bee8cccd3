import { expect, test } from "vitest";
import {
  assertLifetimeLeft,
  assertTimeoutAllowed,
  endRun,
  findDeadline,
  withTimeLimits,
  type SandboxInfo,
} from "../../../../src/domain/index.ts";

const at = (seconds: number) => new Date(seconds * 1_000).toISOString();
const sandbox = { sandbox_id: "one", project: "acme", status: "RUNNING" } as SandboxInfo;
const quota = { max_lifetime_s: 100, max_paused_s: 500 };

test("the earlier of timeout and lifetime ends a sandbox, and a removed limit leaves no trace", () => {
  for (const [own, end] of [
    [undefined, 100],
    [50, 50],
    [200, 100],
  ] as const) {
    const asked = own === undefined ? sandbox : { ...sandbox, end_at: at(own) };
    const limited = withTimeLimits(asked, quota, 0);
    expect(limited.end_at).toBe(at(end));
    expect(withTimeLimits(limited, quota, 9_000)).toEqual(limited);
    expect(withTimeLimits(limited, { max_lifetime_s: null }, 9_000)).toEqual({
      ...asked,
      running_since: at(0),
    });
  }
});

test("a pause neither uses up the lifetime nor renews it", () => {
  const { end_at: _end, ...ran } = endRun(withTimeLimits(sandbox, quota, 0), at(30));
  const paused = withTimeLimits({ ...ran, status: "PAUSED", paused_at: at(30) }, quota, 40_000);
  expect([paused.paused_until, paused.end_at]).toEqual([at(530), undefined]);
  const resumed = withTimeLimits({ ...paused, status: "RUNNING" }, quota, 400_000);
  expect([resumed.paused_until, resumed.end_at]).toEqual([undefined, at(470)]);
  assertLifetimeLeft(paused, quota);
  expect(() => assertLifetimeLeft(endRun(resumed, at(470)), quota)).toThrow(
    "a sandbox of project acme may run for 1m40s (max_lifetime_s); one has run for 1m40s",
  );
});

test("a timeout may be as long as the lifetime, but not longer, and not endless", () => {
  assertTimeoutAllowed(sandbox, quota, 100);
  assertTimeoutAllowed(sandbox, {}, null);
  expect(() => assertTimeoutAllowed(sandbox, quota, 3_600)).toThrow("a timeout of 1h");
  expect(() => assertTimeoutAllowed(sandbox, quota, null)).toThrow("no end");
});

const recoveredAt = (seconds: number) => ({
  at: at(seconds),
  checkpoint_at: at(0),
  may_lack_work: true,
});

test.each<[Partial<SandboxInfo>, number | undefined]>([
  [{ status: "RUNNING" }, undefined],
  [{ status: "RUNNING", end_at: at(500) }, 500],
  [{ status: "PAUSED", paused_at: at(10) }, 70],
  [{ status: "PAUSED", paused_at: at(10), paused_until: at(20) }, 20],
  [{ status: "PAUSED", paused_at: at(10), paused_until: at(90) }, 70],
  [{ status: "PAUSED", paused_at: at(10), delete_after_s: undefined }, undefined],
  [{ status: "PAUSED", paused_at: at(10), shutdown_pause: {} }, undefined],
  [{ status: "PAUSED", paused_at: at(10), recovered: recoveredAt(100) }, 160],
  [{ status: "PAUSED", paused_at: at(10), recovered: recoveredAt(5) }, 70],
  [{ status: "STOPPED", end_at: at(20) }, 20],
  [{ status: "STOPPED", end_at: at(20), on_timeout: "pause" }, 65],
])("with delete_after_s of 60, the deadline of %j is %s", (fields, deadline) => {
  const end = { reason: "timed_out", at: at(5) } as const;
  expect(findDeadline({ ...sandbox, delete_after_s: 60, end, ...fields })).toBe(
    deadline && at(deadline),
  );
});
