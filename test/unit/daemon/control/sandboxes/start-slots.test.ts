import { setImmediate as turn } from "node:timers/promises";
import { expect, it } from "vitest";
import { StartSlots } from "../../../../../src/daemon/control/sandboxes/start-slots.ts";

it("lets projects take turns, and passes on the slot of a slow or failed start", async () => {
  const timers: (() => void)[] = [];
  const after = (_ms: number, callback: () => void) => (timers.push(callback), { cancel() {} });
  const slots = new StartSlots({ after }, 1);
  const started: string[] = [];
  const run = (name: string, work: () => Promise<void>, { signal } = new AbortController()) =>
    slots.run(name[0], signal, () => (started.push(name), work())).catch(String);
  const gone = new AbortController();
  void run("a1", () => new Promise(() => undefined));
  const others = Promise.all([
    run("a2", () => Promise.resolve()),
    run("b1", () => Promise.reject(new Error("broken"))),
    run("c1", () => Promise.resolve(), gone),
  ]);
  gone.abort(new Error("cancelled"));
  await turn();
  expect(started).toEqual(["a1"]);
  timers[0]!();
  expect(await others).toEqual([undefined, "Error: broken", "Error: cancelled"]);
  expect(started).toEqual(["a1", "b1", "a2"]);
});
