/** After a worker's death, each follower of a log continues by itself. */
import { expect, test } from "vitest";
import type { Assignments } from "../../../../../src/runtime/vm/workers/assignments.ts";
import { LogFollowers } from "../../../../../src/runtime/vm/workers/log-followers.ts";
import { WorkQueues } from "../../../../../src/system/work/work-queues.ts";
import { realClock } from "../../../../support/real-clock.ts";
import { recordingLog } from "../../../../support/source-ports.ts";

/** Follows two sandboxes, whose worker has their logs as texts. */
async function followTwo() {
  const texts: Record<string, string> = { good: "a", bad: "a" };
  const received: Record<string, string> = { good: "", bad: "" };
  const worker = { failingStep: "", attempts: { good: 0, bad: 0 } as Record<string, number> };
  const read = (step: string, id: string, from: number) =>
    id === "bad" && step === worker.failingStep
      ? Promise.reject(new Error("the log cannot be read"))
      : Promise.resolve({ position: from, bytes: Buffer.from(texts[id]!.slice(from)) });
  const remote = {
    followLog: (_: number, id: string) => (worker.attempts[id]!++, read("follow", id, 0)),
    unfollowLog: { notify: () => undefined },
    driver: {
      commandLog: (id: string, { page }: { page: { from: number } }) => read("page", id, page.from),
    },
  };
  const assignments = {
    hold: () => ({ release: () => undefined }),
    use: (_: string, work: (to: typeof remote) => unknown) => work(remote),
  } as unknown as Assignments;
  const queues = new WorkQueues({ clock: realClock, log: recordingLog() });
  const followers = new LogFollowers(assignments, { clock: realClock, queues });
  for (const id of ["bad", "good"])
    await followers.follow(id, ({ bytes }) => (received[id]! += Buffer.from(bytes).toString()));
  return { followers, texts, received, worker, queues };
}

test.each(["follow", "page"])(
  "one that fails at %s delays neither the recovery nor others, and catches up later",
  async (step) => {
    const { followers, texts, received, worker, queues } = await followTwo();
    Object.assign(texts, { good: "ab", bad: "abc" });
    worker.failingStep = step;
    followers.resume(() => true);
    await expect.poll(() => worker.attempts["bad"]).toBeGreaterThan(3);
    expect([received, worker.attempts["good"]]).toEqual([{ good: "b", bad: "" }, 2]);
    expect(queues.status()[0]?.failures).toMatchObject([{ error: "the log cannot be read" }]);
    worker.failingStep = "";
    await expect.poll(() => received).toEqual({ good: "b", bad: "bc" });
    await expect.poll(() => queues.status()[0]?.failures).toEqual([]);
  },
);
