import { describe, expect, test } from "vitest";
import { CLOSED_PORT, awaitReady, type Probe } from "../../../../src/runtime/agent/readiness.ts";
import type { GuestProbe } from "../../../../src/domain/index.ts";
import { fakeClock } from "../../../support/source-ports.ts";

const probe: GuestProbe = {
  port: 80,
  path: "/ready",
  timeoutMs: 30_000,
  periodMs: 500,
  successThreshold: 1,
  failureThreshold: 60,
};

/** Answers from a list, repeating the last answer for ever. Each question takes `costMs`. */
function run(change: Partial<GuestProbe>, answers: (boolean | "closed")[], costMs = 0) {
  const clock = fakeClock();
  const abort = new AbortController();
  let asked = 0;
  const ask: Probe = async () => {
    clock.advance(costMs);
    const isReady = answers[Math.min(asked++, answers.length - 1)] ?? false;
    if (isReady === "closed") return CLOSED_PORT;
    return { isReady, said: isReady ? "status 200" : "status 404" };
  };
  const done = awaitReady({ ...probe, ...change }, ask, { clock, signal: abort.signal });
  return { done, clock, abort, asked: () => asked };
}

describe("a guest's readiness", () => {
  test("is reached with the first good answer, after one question per period", async () => {
    const { done, clock, asked } = run({}, [false, false, true]);
    await done;
    expect(asked()).toBe(3);
    expect(clock.sleeps).toEqual([500, 500]);
  });

  test("is noticed within a tenth of a second while the port is closed", async () => {
    const { done, clock } = run({}, ["closed", "closed", false, true]);
    await done;
    expect(clock.sleeps).toEqual([100, 100, 500]);
  });

  test("gives a closed port as many whole periods as a server that responds badly", async () => {
    const { done, clock } = run({ failureThreshold: 3 }, ["closed"]);
    const began = clock.monotonic();
    await expect(done).rejects.toMatchObject({ meta: { bad_answers: 3 } });
    expect(clock.monotonic() - began).toBe(2 * probe.periodMs);
  });

  test("requires as many good answers in a row as the threshold says", async () => {
    const { done, asked } = run({ successThreshold: 2 }, [true, false, true, true]);
    await done;
    expect(asked()).toBe(4);
  });

  test("fails after as many bad answers in a row as the threshold says", async () => {
    const { done, asked } = run({ failureThreshold: 3 }, [false]);
    await expect(done).rejects.toMatchObject({
      code: "guest_probe_failed",
      message:
        "the guest did not respond to GET :80/ready successfully 3 times in a row; the last response " +
        "was: status 404 (--probe-path sets the path; without it any response is enough)",
      meta: { bad_answers: 3 },
    });
    expect(asked()).toBe(3);
  });

  test("restarts the count of bad answers after a good one", async () => {
    const { done, asked } = run({ failureThreshold: 2, successThreshold: 2 }, [
      ...[false, true, false, true, true],
    ]);
    await done;
    expect(asked()).toBe(5);
  });

  test("fails when the time is over, however few answers came", async () => {
    const { done, clock } = run({ timeoutMs: 2_000, failureThreshold: 60 }, [false], 400);
    const began = clock.monotonic();
    await expect(done).rejects.toMatchObject({ message: /within 2000 ms; / });
    expect(clock.monotonic() - began).toBeLessThanOrEqual(2_400);
  });

  test("stops waiting when the caller aborts", async () => {
    const { done, abort } = run({}, [false]);
    abort.abort(new Error("cancelled"));
    await expect(done).rejects.toThrow("cancelled");
  });
});
