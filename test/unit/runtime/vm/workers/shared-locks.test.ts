/** Locks and users of keys between the main thread and two workers, over real ports. */
import { setImmediate } from "node:timers/promises";
import { expect, onTestFinished, test, vi } from "vitest";
import { ThreadLink } from "../../../../../src/system/threads/thread-link.ts";
import { DigestCache } from "../../../../../src/runtime/memory/digest-cache.ts";
import type {
  NodeServices,
  WorkerEvents,
} from "../../../../../src/runtime/vm/workers/node-services.ts";
import { RemoteLocks } from "../../../../../src/runtime/vm/workers/service-clients.ts";
import { VmWorker, type StartWorker } from "../../../../../src/runtime/vm/workers/vm-worker.ts";
import { realClock } from "../../../../../src/system/clock.ts";
import { createDisks } from "../../../../support/disks.ts";
import { recordedLog } from "../../../../support/storage.ts";
import { createQueues } from "../../../../support/work.ts";

async function createNode() {
  const { locks: main, content } = createDisks();
  const threads: { locks: RemoteLocks; die: () => void }[] = [];
  const start: StartWorker = (port) => {
    const link = new ThreadLink(port, () => undefined);
    const locks = new RemoteLocks(link.connect<{ node: NodeServices }>().node);
    link.serve({ vms: { locks } });
    const exited = new Promise<void>((die) => threads.push({ locks, die }));
    onTestFinished(() => link.close(new Error("the test has ended")));
    return { thread: { exited, end: () => exited }, services: {} };
  };
  const [digests, events] = [new DigestCache(realClock), {} as WorkerEvents];
  const deps = {
    log: recordedLog(),
    locks: main,
    content,
    digests,
    events,
    start,
    queues: createQueues(),
    onStart: () => undefined,
    onDeath: () => undefined,
  };
  for (const index of [0, 1])
    await new VmWorker(index, deps).use(({ locks }) => locks.ownUsers.isUsed(""));
  return { main, first: threads[0]!, second: threads[1]! };
}

const forever = () => new Promise<never>(() => undefined);

test("a change waits for the present readers in all threads, and not for later ones", async () => {
  const { main, first, second } = await createNode();
  const releases = [main.use("disk"), second.locks.use("disk")];
  const onFree = vi.fn();
  void first.locks.awaitUsers("disk").then(onFree);
  expect([await first.locks.isUsed("disk"), await first.locks.isUsed("other")]).toEqual([
    true,
    false,
  ]);
  second.locks.use("disk");
  for (const release of releases) {
    await first.locks.isUsed("disk");
    expect(onFree).not.toHaveBeenCalled();
    release();
  }
  await vi.waitFor(() => expect(onFree).toHaveBeenCalled());
  expect(await main.isUsed("disk")).toBe(true);
});

test("one thread at a time has a lock, and its result and error stay as they are", async () => {
  const { main, first, second } = await createNode();
  const [result, failure] = [new URL("file:///"), new RangeError("too long")];
  let holders = 0;
  const work = async () => {
    expect(++holders).toBe(1);
    await setImmediate();
    holders--;
    return result;
  };
  const all = [main, first.locks, second.locks, first.locks].map((locks) =>
    locks.run("disk", work),
  );
  for (const found of await Promise.all(all)) expect(found).toBe(result);
  await expect(first.locks.run("disk", () => Promise.reject(failure))).rejects.toBe(failure);
});

test("a worker's death frees its locks and ends its uses", async () => {
  const { main, first, second } = await createNode();
  first.locks.use("disk");
  const hold = vi.fn(forever);
  first.locks.run("disk", hold).catch(() => undefined);
  await vi.waitFor(() => expect(hold).toHaveBeenCalled());
  const waiting = second.locks.run("disk", () => second.locks.awaitUsers("disk"));
  first.die();
  await waiting;
  expect(await main.isUsed("disk")).toBe(false);
});
