import { setImmediate as turn } from "node:timers/promises";
import { expect, it } from "vitest";
import { StartSlots } from "../../../../../../src/daemon/control/sandboxes/admission/start-slots.ts";

it("lets projects take turns, and passes on the slot of a slow start", async () => {
  const timers: (() => void)[] = [];
  const after = (_ms: number, callback: () => void) => (timers.push(callback), { cancel() {} });
  const slots = new StartSlots({ after }, 1);
  const started: string[] = [];
  const run = (name: string, { signal } = new AbortController()) =>
    slots.take(name[0], signal).then((release) => {
      started.push(name);
      if (name !== "a1") release();
    }, String);
  const gone = new AbortController();
  void run("a1");
  const others = Promise.all([run("a2"), run("b1"), run("c1", gone)]);
  gone.abort(new Error("cancelled"));
  await turn();
  expect(started).toEqual(["a1"]);
  timers[0]!();
  expect(await others).toEqual([undefined, undefined, "Error: cancelled"]);
  expect(started).toEqual(["a1", "b1", "a2"]);
});
