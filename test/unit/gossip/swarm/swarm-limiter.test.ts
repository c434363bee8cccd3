import { describe, expect, it } from "vitest";
import type { Clock } from "../../../../src/domain/index.ts";
import { Limiter } from "../../../../src/gossip/swarm/limiter.ts";
import {
  decodeMessage,
  encodeMessage,
  swarmRequestSchema,
} from "../../../../src/gossip/swarm/messages.ts";

/** A clock that the test advances. Timers fire in order. */
function steppedClock() {
  let time = 0;
  let timers: { at: number; run: () => void }[] = [];
  const clock = {
    now: () => time,
    monotonic: () => time,
    sleep: () => Promise.reject(new Error("not used")),
    after(ms: number, run: () => void) {
      const timer = { at: time + ms, run };
      timers.push(timer);
      return { cancel: () => void (timers = timers.filter((one) => one !== timer)) };
    },
  } satisfies Clock;
  const advance = async (ms: number) => {
    for (const end = time + ms; ;) {
      const next = timers.filter(({ at }) => at <= end).sort((a, b) => a.at - b.at)[0];
      time = Math.max(time, next?.at ?? end);
      if (next === undefined) return;
      timers = timers.filter((one) => one !== next);
      next.run();
      await Promise.resolve();
    }
  };
  /** Lets time pass without running timers. */
  const stall = (ms: number) => void (time += ms);
  return { clock, advance, stall };
}

describe("the rate limiter", () => {
  it("grants urgent requests before those that have waited longer", async () => {
    const { clock, advance } = steppedClock();
    const limiter = new Limiter(clock, 1_000_000);
    const order: string[] = [];
    for (const queue of ["a", "a", "b", "c urgent", "c urgent"]) {
      void limiter.take(queue, 100_000, queue.endsWith("urgent")).then(() => order.push(queue));
    }
    await advance(1_000);
    expect(order).toEqual(["a", "c urgent", "c urgent", "a", "b"]);
  });

  it("keeps to its rate and shares it equally between queues", async () => {
    const { clock, advance } = steppedClock();
    const limiter = new Limiter(clock, 1_000_000);
    const got = new Map<string, number>();
    const request = (queue: string, bytes: number) =>
      void limiter.take(queue, bytes).then(() => got.set(queue, (got.get(queue) ?? 0) + bytes));
    for (let i = 0; i < 400; i++) request("greedy", 10_000);
    for (let i = 0; i < 40; i++) request("modest", 10_000);
    await advance(500);
    const [greedy = 0, modest = 0] = [got.get("greedy"), got.get("modest")];
    expect(greedy + modest).toBeGreaterThanOrEqual(500_000);
    expect(greedy + modest).toBeLessThanOrEqual(500_000 + 50_000 + 20_000);
    expect(modest / greedy).toBeGreaterThan(0.6);
    await advance(5_000);
    expect(limiter.waiting).toBe(0);
  });

  it("makes up for late timers, while a pause allows no more than one burst", async () => {
    const { clock, advance, stall } = steppedClock();
    const limiter = new Limiter(clock, 1_000_000);
    let got = 0;
    const request = () => void limiter.take("a", 10_000).then(() => (got += 10_000));
    for (let i = 0; i < 400; i++) request();
    for (let turn = 0; turn < 10; turn++) {
      stall(200);
      await advance(1);
    }
    expect(got).toBeGreaterThanOrEqual(2_000_000);
    expect(got).toBeLessThanOrEqual(2_010_000 + 50_000 + 10_000);
    await advance(5_000);
    stall(60_000);
    got = 0;
    for (let i = 0; i < 400; i++) request();
    await advance(0);
    expect(got).toBeLessThanOrEqual(60_000);
  });

  it("returns unused bytes, and releases all waiting callers when it closes", async () => {
    const { clock, advance } = steppedClock();
    const limiter = new Limiter(clock, 1_000);
    await limiter.take("a", 10_000);
    const second = limiter.take("a", 10_000);
    expect(limiter.countWaiting("a")).toBe(1);
    limiter.giveBack(10_000);
    await second;
    const waiting = limiter.take("b", 1);
    limiter.close();
    await waiting;
    await advance(10);
  });
});

describe("a swarm message", () => {
  const digest = `sha256:${"a".repeat(64)}`;
  const request = { v: 1, kind: "fresh", digest, limit: 3 } as const;

  it("can be decoded with its bytes, also from the middle of a buffer", () => {
    const bytes = encodeMessage(request, [new Uint8Array([1, 2]), new Uint8Array([3])]);
    const inside = new Uint8Array(bytes.length + 7);
    inside.set(bytes, 7);
    const { head, body } = decodeMessage(swarmRequestSchema, inside.subarray(7));
    expect(head).toEqual(request);
    expect([...body]).toEqual([1, 2, 3]);
  });

  it.each([
    ["too short", new Uint8Array(3)],
    ["a header longer than the message", new Uint8Array([9, 0, 0, 0, 123])],
    ["not JSON", new Uint8Array([1, 0, 0, 0, 123])],
    ["not UTF-8", new Uint8Array([1, 0, 0, 0, 255])],
    ["of an unknown kind", encodeMessage({ ...request, kind: "other" })],
    ["over the limit", encodeMessage({ ...request, limit: 1e9 })],
    ["a path instead of a digest", encodeMessage({ ...request, digest: "../../etc" })],
  ])("is refused when it is %s", (_what, bytes) => {
    expect(() => decodeMessage(swarmRequestSchema, bytes)).toThrow(
      expect.objectContaining({ code: "wire_invalid" }),
    );
  });
});
