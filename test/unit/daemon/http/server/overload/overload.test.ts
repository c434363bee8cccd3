/** Tests the decisions about overload with requests whose work is a step of the clock. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { describe, expect, it } from "vitest";
import { createOverloadRetry } from "../../../../../../src/client/api/retry.ts";
import { createPaced } from "../../../../../../src/daemon/http/server/overload/gate.ts";
import {
  QUEUE_LIMITS,
  type Queued,
} from "../../../../../../src/daemon/http/server/overload/queue.ts";
import { Scheduler } from "../../../../../../src/daemon/http/server/overload/scheduler.ts";
import { AppError, OVERLOADED } from "../../../../../../src/domain/index.ts";
import { fakeClock } from "../../../../../support/source-ports.ts";
import { steppedClock } from "../../../../../support/stepped-clock.ts";
import { createPrinter } from "../../../../../../src/client/api/plain-text.ts";

function host(costMs: number) {
  const clock = steppedClock();
  const scheduler = new Scheduler(clock);
  const seen = { sent: 0, served: 0, refused: 0 };
  const start = async () => {
    seen.served++;
    clock.advance(costMs);
  };
  const send = (count: number, over: Partial<Queued> = {}, queue = "read") => {
    for (let left = count; left > 0; left--, seen.sent++) {
      const refuse = () => {
        seen.refused++;
      };
      scheduler.queue(queue).add({ start, refuse, staysOpen: () => false, ...over });
    }
  };
  const drain = async (idleMs = 0) => {
    for (; scheduler.waiting > 0; clock.advance(idleMs)) await nextTurn();
  };
  return { clock, scheduler, seen, send, drain };
}

const endless = () => new Promise<void>(() => undefined);

describe("a node", () => {
  it.each([1, 5, 40])("recovers from ten times its rate of %i ms requests", async (costMs) => {
    const { clock, seen, send, drain } = host(costMs);
    while (clock.monotonic() < 6_000) {
      const before = clock.monotonic();
      send(1 + (10 * before) / costMs - seen.sent);
      await nextTurn();
      // A resolve or a lease's timer waits for one turn.
      expect(clock.monotonic() - before).toBeLessThan(costMs + 5);
    }
    await drain();
    expect(clock.monotonic()).toBeLessThan(7_500);
    expect(seen.served + seen.refused).toBe(seen.sent);
    const { refused } = seen;
    send(QUEUE_LIMITS.waiting);
    await drain();
    expect(seen.refused).toBe(refused);
  });

  it("rejects none of 256 clients, however slow it is", async () => {
    const { scheduler, seen, send } = host(10_000);
    for (; seen.served < 1_000 && seen.refused === 0; await nextTurn()) {
      send(256 - scheduler.waiting);
    }
    expect(seen.refused).toBe(0);
  });

  it("serves a burst whole, up to the limit for its memory", async () => {
    const { seen, send, drain } = host(0.1);
    send(QUEUE_LIMITS.maxWaiting);
    await drain();
    expect(seen.refused).toBe(0);
    send(QUEUE_LIMITS.maxWaiting + 1);
    expect(seen.refused).toBe(1);
    await drain();
  });

  it("rejects at once what would wait behind more than a second of work", async () => {
    const { scheduler, send, drain } = host(2);
    send(QUEUE_LIMITS.waiting);
    await drain();
    send(2_000);
    expect(scheduler.waiting).toBe(501);
    await drain();
  });

  it("spreads rejections over turns, unless they would take too much memory", async () => {
    const paced = createPaced();
    let sent = 0;
    for (let left = QUEUE_LIMITS.maxWaiting + 1; left > 0; left--) paced(() => sent++);
    expect(sent).toBe(1);
    await nextTurn();
    expect(sent).toBe(33);
    await expect.poll(() => sent).toBe(QUEUE_LIMITS.maxWaiting + 1);
  });

  it("is not held up by open streams, and by hanging requests only for a while", async () => {
    const { clock, seen, send, drain } = host(0);
    send(1_000, { start: endless, staysOpen: () => true });
    await drain(100);
    expect(clock.monotonic()).toBeLessThan(QUEUE_LIMITS.slowMs);
    send(400, { start: endless });
    await drain(100);
    expect(clock.monotonic()).toBeGreaterThan(QUEUE_LIMITS.slowMs);
    expect(seen.refused).toBe(0);
  });

  it("serves a short queue beside a long one", async () => {
    const { seen, send, drain } = host(5);
    let before = Infinity;
    send(200);
    send(1, { start: () => void (before = seen.served) }, "change");
    await drain();
    expect(before).toBe(1);
  });

  it("serves a project's burst whole and in turns during another project's flood", async () => {
    const { clock, seen, send, drain } = host(20);
    const theirs = { served: 0, refused: 0 };
    send(QUEUE_LIMITS.maxWaiting, { project: "acme" });
    send(100, {
      project: "globex",
      async start() {
        theirs.served++;
        clock.advance(20);
      },
      refuse: () => theirs.refused++,
    });
    // The other project's requests have made room.
    expect(seen.refused).toBe(100);
    for (; theirs.served + theirs.refused < 100; await nextTurn()) send(50, { project: "acme" });
    expect(theirs).toEqual({ served: 100, refused: 0 });
    expect(seen.served).toBeLessThanOrEqual(101);
    await drain();
    expect(seen.served + seen.refused + 100).toBe(seen.sent);
  });

  it("accepts connections first, but not forever", async () => {
    const { clock, scheduler, seen, send } = host(0);
    send(1);
    for (; seen.served === 0 && clock.monotonic() < 1_000; await nextTurn()) {
      clock.advance(1);
      scheduler.accepted();
    }
    expect(clock.monotonic()).toBe(129);
  });
});

describe("a command", () => {
  const error = new AppError("too_many_requests", "busy", { meta: { reason: OVERLOADED } });
  const rejection = { error, retryAfter: "3", waitedMs: 0 };

  it("waits as long as Retry-After says, warns once, and gives up after 30 s", async () => {
    const clock = fakeClock();
    const lines: string[] = [];
    const wait = createOverloadRetry({ clock, err: createPrinter((line) => lines.push(line)) });
    await wait(rejection, undefined);
    await wait({ ...rejection, retryAfter: "soon" }, undefined);
    await expect(wait({ ...rejection, waitedMs: 28_000 }, undefined)).rejects.toBe(error);
    expect(clock.sleeps.map((ms) => Math.floor(ms / 1_000))).toEqual([3, 1]);
    expect(lines).toHaveLength(1);
  });

  it("does not retry a request that may have had an effect", async () => {
    const wait = createOverloadRetry({ clock: fakeClock(), err: () => undefined });
    const other = new AppError("no_quorum");
    await expect(wait({ ...rejection, error: other }, undefined)).rejects.toBe(other);
  });
});
