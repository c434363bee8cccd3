/** What calls between threads carry, over a real pair of ports. */
import { getEventListeners, once } from "node:events";
import { readFile } from "node:fs/promises";
import { setImmediate } from "node:timers/promises";
import { MessageChannel, type MessagePort } from "node:worker_threads";
import { expect, onTestFinished, test, vi } from "vitest";
import { OfferedObjects } from "../../../../src/system/threads/references.ts";
import { expose } from "../../../../src/system/threads/remote.ts";
import { markMoved } from "../../../../src/system/threads/sent-values.ts";
import { ThreadLink } from "../../../../src/system/threads/thread-link.ts";
import { AppError, DamagedFile, findFileProblem } from "../../../../src/domain/index.ts";

function connect<T extends object>(root: T) {
  const { port1, port2 } = new MessageChannel();
  const errors: unknown[] = [];
  const near = new ThreadLink(port1, (error) => errors.push(error));
  const far = new ThreadLink(port2, (error) => errors.push(error));
  far.serve(root);
  onTestFinished(() => [near, far].forEach((link) => link.close(new Error("the test has ended"))));
  return { remote: near.connect<T>(), near, far, errors };
}

const untilAborted = (signal: AbortSignal) =>
  new Promise<never>((_, reject) => {
    signal.throwIfAborted();
    signal.addEventListener("abort", () => reject(signal.reason as Error));
  });

test("calls and notifications arrive in their order, and methods keep their object", async () => {
  const list = {
    items: [] as number[],
    add(item: number) {
      return this.items.push(item);
    },
  };
  const { remote } = connect({ list });
  remote.list.add.notify(1);
  const second = remote.list.add(2);
  remote.list.add.notify(3);
  expect([await second, await remote.list.add(4), list.items]).toEqual([2, 4, [1, 2, 3, 4]]);
});

test("the failure of a notification goes to the receiver's listener", async () => {
  const failure = new Error("refused");
  const { remote, errors } = connect({ fail: () => Promise.reject(failure) });
  remote.fail.notify();
  await vi.waitFor(() => expect(errors).toEqual([failure]));
});

test("an error keeps its class, code, details and causes", async () => {
  const { remote } = connect({
    async fail() {
      const missing = await readFile("/nonexistent/sandboxes/a/state").catch(
        (error: unknown) => error,
      );
      const cause = new DamagedFile("/data/sandboxes/a/state", "is missing", missing);
      throw new AppError("restore_failed", "a failed", { meta: { hint: "retry" }, cause });
    },
  });
  const error = (await remote.fail().catch((thrown: unknown) => thrown)) as AppError;
  expect(error).toBeInstanceOf(AppError);
  expect(error.toProblem()).toMatchObject({
    code: "restore_failed",
    detail: "a failed",
    hint: "retry",
  });
  expect(findFileProblem(error)).toBe("the file sandboxes/a/state is missing");
  expect((error.cause as Error).cause).toMatchObject({ code: "ENOENT", syscall: "open" });
});

test("an abort reaches the other side, and its reason comes back as the same object", async () => {
  const { remote } = connect({
    wait: ({ signal }: { signal: AbortSignal }) => untilAborted(signal),
  });
  const controller = new AbortController();
  const { signal } = controller;
  const waiting = remote.wait({ signal });
  controller.abort();
  await expect(waiting).rejects.toBe(signal.reason);
  await expect(remote.wait({ signal })).rejects.toBe(signal.reason);
});

test("a call leaves no listener on its signal, and its functions end with it", async () => {
  let kept = (): unknown => undefined;
  const { remote } = connect({
    async run(_signal: AbortSignal, double: (value: number) => Promise<number>) {
      kept = () => double(1);
      return double(21);
    },
  });
  const { signal } = new AbortController();
  expect(await remote.run(signal, async (value) => value * 2)).toBe(42);
  expect(getEventListeners(signal, "abort")).toEqual([]);
  await expect(kept()).rejects.toThrow("has ended");
});

test("bytes are those of the moment of the call, without the rest of their buffer", async () => {
  const { remote } = connect({
    describe: (bytes: Buffer) => [bytes.toString(), bytes.buffer.byteLength],
  });
  for (const length of [3, 100_000]) {
    const whole = Buffer.alloc(length + 8, "a");
    const response = remote.describe(whole.subarray(4, -4));
    whole.fill("b");
    expect(await response).toEqual(["a".repeat(length), length]);
  }
});

test("views of shared memory stay shared", async () => {
  const { remote } = connect({
    fill: (views: (Uint8Array | Int32Array)[]) => views.forEach((view) => view.fill(7)),
  });
  const memory = new SharedArrayBuffer(100_000);
  const views = [
    new Int32Array(memory, 0, 1),
    Buffer.from(memory, 4, 4),
    new Uint8Array(memory, 8),
  ];
  await remote.fill(views);
  expect(views.map((view) => view.at(-1))).toEqual([7, 7, 7]);
});

test("ports and marked bytes change their owner, and other bytes stay", async () => {
  const { remote } = connect({
    measure: (port: MessagePort, all: Uint8Array[]) =>
      port.postMessage(all.map(({ length }) => length)),
  });
  const { port1, port2 } = new MessageChannel();
  onTestFinished(() => port1.close());
  const [moved, kept] = [new Uint8Array(100_000), new Uint8Array(100_000)];
  markMoved(moved);
  await remote.measure(port2, [moved, kept]);
  expect(await once(port1, "message")).toEqual([[100_000, 100_000]]);
  expect([moved.length, kept.length]).toEqual([0, 100_000]);
});

test("a returned stream runs at its reader's pace, moves its bytes, and ends with its reader", async () => {
  const sent: Buffer[] = [];
  let hasEnded = false;
  async function* read() {
    try {
      for (;;) yield sent[sent.push(Buffer.alloc(65_536, sent.length)) - 1]!;
    } finally {
      hasEnded = true;
    }
  }
  const { remote } = connect({ read });
  for await (const bytes of await remote.read()) {
    await setImmediate();
    expect(bytes.equals(Buffer.alloc(65_536, sent.length - 1))).toBe(true);
    if (sent.length === 3) break;
  }
  expect([hasEnded, sent.map(({ length }) => length)]).toEqual([true, [0, 0, 0]]);
});

test("a stream as an argument keeps its bytes, and its error returns as the same object", async () => {
  const [bytes, failure] = [Buffer.alloc(65_536, 1), new RangeError("too long")];
  const lengths: number[] = [];
  const { remote } = connect({
    async write(content: AsyncIterable<Uint8Array>) {
      for await (const { length } of content) lengths.push(length);
    },
  });
  async function* content() {
    yield* [bytes, bytes];
    throw failure;
  }
  await expect(remote.write(content())).rejects.toBe(failure);
  expect(lengths).toEqual([65_536, 65_536]);
});

test("an exposed object is the same proxy each time, and a returned function outlives its call", async () => {
  const counter = { count: 0, add: () => ++counter.count };
  const { remote } = connect({ find: () => ({ counter: expose(counter), add: counter.add }) });
  const [first, second] = [await remote.find(), await remote.find()];
  expect(first.counter === second.counter).toBe(true);
  await first.counter.add();
  await expect(first.add()).resolves.toBe(2);
});

test("an object that is sent again during its release stays", () => {
  const [offered, target] = [new OfferedObjects(), {}];
  const id = offered.add(target);
  offered.add(target);
  offered.release(id, 1);
  expect(offered.find(id)).toBe(target);
  offered.release(id, 1);
  expect(offered.find(id)).toBeUndefined();
});

test("an object of a class may be present in a value, and only its use is an error", async () => {
  const file = { name: "state", url: new URL("file:///state") };
  const { remote } = connect({
    copy: (given: typeof file) => ({ ...given }),
    use: (given: typeof file) => given.url.href,
    print: (given: typeof file) => JSON.stringify(given),
  });
  expect((await remote.copy(file)).name).toBe("state");
  expect(await remote.print(file)).toBe('{"name":"state","url":"[URL]"}');
  await expect(remote.use(file)).rejects.toThrow("this URL cannot be used in another thread");
});

test("closing fails this side's calls, and aborts those that it serves", async () => {
  const signals: AbortSignal[] = [];
  const { remote, near, far } = connect({
    wait: (signal: AbortSignal) => untilAborted(signals[signals.push(signal) - 1]!),
  });
  const waiting = remote.wait(new AbortController().signal);
  await vi.waitFor(() => expect(signals).toHaveLength(1));
  const reason = new Error("the thread has ended");
  for (const link of [near, far]) link.close(reason);
  await expect(waiting).rejects.toBe(reason);
  await expect(remote.wait(signals[0]!)).rejects.toBe(reason);
  expect(signals[0]?.reason).toBe(reason);
});
