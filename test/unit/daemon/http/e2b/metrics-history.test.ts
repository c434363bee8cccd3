/** Points of a sandbox's use, which clients request while they are being taken. */
import { expect, it } from "vitest";
import { MetricsHistory } from "../../../../../src/daemon/http/e2b/metrics-history.ts";
import { AppError, type SandboxStats } from "../../../../../src/domain/index.ts";
import { realClock } from "../../../../support/real-clock.ts";

it("measures once for requests at the same moment", async () => {
  let measured = 0;
  const history = new MetricsHistory({
    clock: { ...realClock, after: () => ({ cancel: () => undefined }) },
    measure: async () => {
      await Promise.resolve();
      return { at: String(++measured) } as SandboxStats;
    },
    isRunning: () => true,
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
    isRunning: () => true,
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
