import { getEventListeners } from "node:events";
import { describe, expect, it } from "vitest";
import { KeyedLock, type LockOptions } from "../../../../src/domain/index.ts";

/** Starts an operation that holds the key until the test finishes it. */
function begin(lock: KeyedLock, key: string, options: LockOptions = {}) {
  let finish!: () => void;
  const finished = new Promise<void>((resolve) => (finish = resolve));
  const seen: { signal?: AbortSignal } = {};
  const work = (signal: AbortSignal): Promise<void> => {
    seen.signal = signal;
    return finished;
  };
  return { seen, finish, done: lock.run(key, work, options) };
}

describe("KeyedLock", () => {
  it("runs operations of one key in order, and those of other keys at once", async () => {
    const lock = new KeyedLock();
    const first = begin(lock, "a", { operation: "pause" });
    const second = begin(lock, "a", { operation: "resume" });
    const third = begin(lock, "a");
    expect(begin(lock, "b").seen.signal).toBeDefined();
    expect([lock.currentName("a"), second.seen.signal]).toEqual(["pause", undefined]);
    first.finish();
    await first.done;
    expect([lock.currentName("a"), third.seen.signal]).toEqual(["resume", undefined]);
    second.finish();
    third.finish();
    await third.done;
    expect([lock.isBusy("a"), lock.currentName("a"), lock.isBusy("b")]).toEqual([
      false,
      undefined,
      true,
    ]);
  });

  it("passes on results and errors, and frees the key after an error", async () => {
    const lock = new KeyedLock();
    const results = await Promise.allSettled([
      lock.run("a", () => Promise.reject(new Error("rejected"))),
      lock.run("a", () => {
        throw new Error("thrown");
      }),
      lock.run("a", () => Promise.resolve(3)),
    ]);
    expect(results).toMatchObject([
      { reason: { message: "rejected" } },
      { reason: { message: "thrown" } },
      { value: 3 },
    ]);
    expect(lock.isBusy("a")).toBe(false);
  });

  it("ends an aborted wait at once, and keeps the order of the others", async () => {
    const lock = new KeyedLock();
    const abort = new AbortController();
    const holder = begin(lock, "a", { operation: "pause" });
    const aborted = begin(lock, "a", { signal: abort.signal });
    const last = begin(lock, "a", { operation: "resume" });
    abort.abort(new Error("gave up"));
    await expect(aborted.done).rejects.toThrow("gave up");
    expect([lock.currentName("a"), last.seen.signal]).toEqual(["pause", undefined]);
    holder.finish();
    await holder.done;
    expect([lock.currentName("a"), aborted.seen.signal]).toEqual(["resume", undefined]);
  });

  it("starts nothing under a signal that has aborted before", async () => {
    const lock = new KeyedLock();
    const late = begin(lock, "a", { signal: AbortSignal.abort(new Error("too late")) });
    await expect(late.done).rejects.toThrow("too late");
    expect([late.seen.signal, lock.isBusy("a")]).toEqual([undefined, false]);
  });

  it("passes an abort to a running operation, which holds the key until it ends", async () => {
    const lock = new KeyedLock();
    const abort = new AbortController();
    const first = begin(lock, "a");
    const second = begin(lock, "a", { signal: abort.signal });
    first.finish();
    await first.done;
    expect(getEventListeners(abort.signal, "abort")).toEqual([]);
    abort.abort();
    expect([second.seen.signal?.aborted, lock.isBusy("a")]).toEqual([true, true]);
    second.finish();
    await expect(second.done).resolves.toBeUndefined();
  });

  it("interrupts only the holder, and waits until it has ended", async () => {
    const lock = new KeyedLock();
    const reason = new Error("removed");
    await lock.interrupt("a", reason);
    const holder = begin(lock, "a", { signal: new AbortController().signal });
    const next = begin(lock, "a", { operation: "next" });
    const interrupted = lock.interrupt("a", reason).then(() => lock.currentName("a"));
    expect(holder.seen.signal?.reason).toBe(reason);
    setImmediate(holder.finish);
    expect(await interrupted).toBe("next");
    expect(next.seen.signal?.aborted).toBe(false);
  });

  it("settles when the running and waiting operations of all keys have ended", async () => {
    const lock = new KeyedLock();
    for (const key of ["a", "b", "a"]) setImmediate(begin(lock, key).finish);
    await lock.settled();
    expect([lock.isBusy("a"), lock.isBusy("b")]).toEqual([false, false]);
  });
});
