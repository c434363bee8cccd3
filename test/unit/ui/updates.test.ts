/** When an open page is rendered again, and what its stream sends. */
import { expect, test } from "vitest";
import type { ChangeEvent } from "../../../src/domain/index.ts";
import { renderUpdates } from "../../../src/ui/live/updates.ts";
import { createFakeService } from "../../support/fake-http-service.ts";
import { steppedClock } from "../../support/stepped-clock.ts";

const STEP_MS = 50;

/** Follows a page whose text is `state.text`, and whose rendering takes `state.costMs`. */
function follow() {
  const service = createFakeService();
  const clock = steppedClock();
  const state = {
    text: "first" as string | undefined,
    costMs: 0,
    isAdmitted: true,
    hasEnded: false,
  };
  const [rendered, sent] = [[] as number[], [] as string[]];
  const updates = renderUpdates({
    clock,
    events: service.services.events,
    async render() {
      rendered.push(clock.monotonic());
      clock.advance(state.costMs);
      return state.text;
    },
    isAdmitted: () => state.isAdmitted,
    signal: new AbortController().signal,
  });
  void (async () => {
    for await (const update of updates) sent.push(update);
    state.hasEnded = true;
  })();
  /** Lets the time pass, with an event of that type in each step. */
  async function pass(ms: number, type?: ChangeEvent["type"]): Promise<void> {
    for (const end = clock.monotonic() + ms; clock.monotonic() < end;) {
      await new Promise(setImmediate);
      if (type !== undefined) service.publish(type, "subject");
      await new Promise(setImmediate);
      clock.advance(STEP_MS);
    }
    await new Promise(setImmediate);
  }
  return { state, rendered, sent, pass };
}

test("a single change is sent at once, and an unchanged page is not sent again", async () => {
  const { state, rendered, sent, pass } = follow();
  await pass(2_000);
  await pass(STEP_MS, "sandbox");
  await pass(1_000);
  state.text = "second";
  await pass(STEP_MS, "sandbox");
  expect(rendered).toEqual([0, 2_000, 3_050]);
  expect(sent).toEqual(["first", "second"]);
});

test.each([
  ["sandbox", 12],
  ["job-progress", 60],
] as const)("a flood of the event %s gets %i updates a minute", async (type, most) => {
  const { rendered, pass } = follow();
  await pass(30_000, type);
  rendered.length = 0;
  await pass(60_000, type);
  expect(rendered).toHaveLength(most);
});

test("the last change of a flood is shown, and another kind of change does not wait", async () => {
  const { state, sent, pass } = follow();
  await pass(31_000, "sandbox");
  state.text = "a node has died";
  await pass(STEP_MS, "cluster");
  await pass(500);
  expect(sent.at(-1)).toBe("a node has died");
  state.text = "the last sandbox";
  await pass(STEP_MS, "sandbox");
  await pass(5_000);
  expect(sent.at(-1)).toBe("the last sandbox");
});

test("what changes without an event is shown within ten seconds", async () => {
  const { state, sent, pass } = follow();
  await pass(STEP_MS);
  state.text = "measured";
  await pass(10_000);
  expect(sent).toEqual(["first", "measured"]);
});

test("a slow page takes a twentieth of the time", async () => {
  const { state, rendered, pass } = follow();
  state.costMs = 200;
  await pass(5_000);
  rendered.length = 0;
  await pass(42_000, "job-progress");
  expect(rendered.length).toBeLessThanOrEqual(11);
});

test("a page that is not live gets only pings, and its stream ends with the session", async () => {
  const { state, rendered, sent, pass } = follow();
  state.text = undefined;
  await pass(11_000);
  rendered.length = 0;
  await pass(20_000, "template");
  expect([rendered, sent, state.hasEnded]).toEqual([[], ["first", "", ""], false]);
  state.isAdmitted = false;
  await pass(1_000);
  expect(state.hasEnded).toBe(true);
});
