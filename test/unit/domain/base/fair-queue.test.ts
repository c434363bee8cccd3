import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, it } from "vitest";
import { FairSlots } from "../../../../src/domain/index.ts";

/** A task's name begins with its project, or with `o` for the operator. */
function openSlots(concurrency: number) {
  const slots = new FairSlots(concurrency);
  const ends = new Map<string, () => void>();
  const run = (name: string, signal?: AbortSignal) =>
    slots.run(
      name.startsWith("o") ? undefined : name.slice(0, 1),
      () => new Promise<void>((end) => ends.set(name, end)),
      signal,
    );
  const end = async (name: string) => {
    ends.get(name)!();
    await nextTurn();
  };
  return { slots, run, end, started: () => [...ends.keys()] };
}

it("serves projects and the operator in turns, and each in its own order", async () => {
  const { run, end, started } = openSlots(1);
  for (const name of ["a1", "a2", "a3", "a4", "b1", "b2", "o1"]) void run(name);
  for (let at = 0; at < 7; at++) await end(started()[at]!);
  expect(started()).toEqual(["a1", "b1", "o1", "a2", "b2", "a3", "a4"]);
});

it("gives a free slot to the project that has the fewest, so long tasks win nothing", async () => {
  const { run, end, started } = openSlots(2);
  for (const name of ["a1", "a2", "a3", "b1", "b2", "b3"]) void run(name);
  for (const name of ["a2", "b1", "b2", "b3"]) await end(name);
  expect(started()).toEqual(["a1", "a2", "b1", "b2", "b3", "a3"]);
});

it("lets an aborted task leave the queue, but leaves a running task its slot", async () => {
  const { run, end, started } = openSlots(1);
  const abort = new AbortController();
  const [running, waiting] = [run("a1", abort.signal), run("a2", abort.signal)];
  void run("a3");
  abort.abort(new Error("cancelled"));
  await expect(waiting).rejects.toThrow("cancelled");
  await expect(run("a4", abort.signal)).rejects.toThrow("cancelled");
  expect(started()).toEqual(["a1"]);
  await end("a1");
  await running;
  expect(started()).toEqual(["a1", "a3"]);
});

it("frees the slot of a task that fails", async () => {
  const { slots } = openSlots(1);
  await expect(slots.run("a", () => Promise.reject(new Error("no")))).rejects.toThrow("no");
  expect(await slots.run("a", async () => 1)).toBe(1);
});
