import { expect, it } from "vitest";
import {
  restartDelayMs,
  wantsRestart,
  type SandboxEnd,
  type SandboxInfo,
} from "../../../../src/domain/index.ts";

const at = (ms: number) => new Date(ms).toISOString();
const stopped = (restart: string | undefined, end: Partial<SandboxEnd>, more = {}) =>
  ({
    status: "STOPPED",
    restart,
    end: { reason: "exited", at: at(0), ...end },
    ...more,
  }) as SandboxInfo;

it.each<[string | undefined, Partial<SandboxEnd>, Partial<SandboxInfo>, boolean]>([
  [undefined, { exit_code: 1 }, {}, false],
  ["no", { reason: "node_lost" }, {}, false],
  ["always", { exit_code: 0 }, {}, true],
  ["unless-stopped", { reason: "powered_off" }, {}, true],
  ["on-failure", { exit_code: 0 }, {}, false],
  ["on-failure", { reason: "powered_off" }, {}, false],
  ["on-failure", { signal: 11 }, {}, true],
  ["on-failure", { reason: "node_lost" }, {}, true],
  ["on-failure:2", { exit_code: 1 }, { restart_count: 1 }, true],
  ["on-failure:2", { exit_code: 1 }, { restart_count: 2 }, false],
  ["on-failure:0", { exit_code: 1 }, { restart_count: 9 }, true],
  ["always", { signal: 15 }, { stop_requested: true }, false],
  ["always", { reason: "killed", exceeded: "disk_quota" }, {}, false],
  ["always", { exit_code: 1 }, { end_at: at(1_000) }, false],
])("the policy %s after %j with %j restarts: %s", (policy, end, more, expected) => {
  expect(wantsRestart(stopped(policy, end, more), 1_000)).toBe(expected);
});

it("doubles the delay up to a minute, but not after a long run or when the clock was set back", () => {
  const delay = (restart_count: number, endMs: number, nowMs = endMs) =>
    restartDelayMs(
      stopped("always", { at: at(endMs) }, { restart_count, restarted_at: at(0) }),
      nowMs,
    );
  expect([1, 2, 3, 99].map((count) => delay(count, 9_000))).toEqual([100, 200, 400, 60_000]);
  expect([delay(3, 9_000, 9_300), delay(99, 10_000), delay(99, 9_000, 0)]).toEqual([100, 0, 0]);
  expect(restartDelayMs(stopped("always", {}), 0)).toBe(0);
});
