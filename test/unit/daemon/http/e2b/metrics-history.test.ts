/** Points of a sandbox's use, which clients request while they are being taken. */
import { expect, it } from "vitest";
import { MetricsHistory } from "../../../../../src/daemon/http/e2b/metrics-history.ts";
import { AppError, type SandboxStats } from "../../../../../src/domain/index.ts";
import { manualClock } from "../../../../support/storage.ts";
import { realClock } from "../../../../support/real-clock.ts";

it("measures once for requests at the same moment", async () => {
  let measured = 0;
  const history = new MetricsHistory({
    clock: { ...realClock, after: () => ({ cancel: () => undefined }) },
    measure: async () => {
      await Promise.resolve();
      return { at: String(++measured) } as SandboxStats;
    },
    listSandboxes: () => [{ sandbox_id: "sb-1", status: "RUNNING" }],
    closing: new AbortController().signal,
  });
  const [first, second] = await Promise.all([history.points("sb-1"), history.points("sb-1")]);
  expect([first, second]).toEqual([[{ at: "1" }], [{ at: "1" }]]);
});

it("forgets a sandbox that is gone, however that is reported", async () => {
  const gone = (): never => {
    throw new AppError("sandbox_not_found", "it is gone");
  };
  const waiting: (() => void)[] = [];
  const history = new MetricsHistory({
    clock: {
      ...realClock,
      after: (_ms, run) => {
        waiting.push(run);
        return { cancel: () => undefined };
      },
    },
    measure: gone,
    listSandboxes: () => [{ sandbox_id: "sb-1", status: "RUNNING" }],
    closing: new AbortController().signal,
  });
  history.follow("sb-1");
  for (let round = 0; round < 3; round++) {
    waiting.shift()?.();
    await realClock.sleep(0);
  }
  expect(waiting).toEqual([]);
  await expect(history.points("sb-1")).rejects.toMatchObject({ code: "sandbox_not_found" });
});

it("measures a busy node's sandboxes seldom, until a client asks for their metrics", async () => {
  const manual = manualClock();
  let ids = Array.from({ length: 100 }, (_, at) => `sb-${at}`);
  const measured: string[] = [];
  const history = new MetricsHistory({
    clock: { ...manual, monotonic: () => manual.time },
    measure: async (sandbox_id) => ({ at: String(measured.push(sandbox_id)) }) as SandboxStats,
    listSandboxes: () => ids.map((sandbox_id) => ({ sandbox_id, status: "RUNNING" })),
    closing: new AbortController().signal,
  });
  const pass = async (seconds: number) => {
    for (let left = seconds; left > 0 && manual.timers.length > 0; left--) {
      manual.time += 1_000;
      manual.fire();
      await realClock.sleep(0);
    }
  };
  for (const id of ids) history.follow(id);
  await history.points("sb-99");
  await pass(30);
  expect(await history.points("sb-99")).toHaveLength(7);
  expect(measured.filter((id) => id !== "sb-99")).toEqual(ids.slice(0, 6));
  ids = [];
  await pass(5);
  expect(manual.timers).toEqual([]);
});

it("measures a project's only sandbox as often beside a project with many", async () => {
  const manual = manualClock();
  const sandboxes = Array.from({ length: 60 }, (_, at) => ({
    sandbox_id: `sb-${at}`,
    status: "RUNNING" as const,
    project: at === 59 ? "globex" : "acme",
  }));
  const history = new MetricsHistory({
    clock: { ...manual, monotonic: () => manual.time },
    measure: async () => ({}) as SandboxStats,
    listSandboxes: () => sandboxes,
    closing: new AbortController().signal,
  });
  for (const { sandbox_id } of sandboxes) await history.points(sandbox_id);
  for (let second = 0; second < 30; second++) {
    manual.time += 1_000;
    manual.fire();
    await realClock.sleep(0);
  }
  expect(await history.points("sb-59")).toHaveLength(7);
});
