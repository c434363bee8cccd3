import { expect, it } from "vitest";
import { RunningConversions } from "../../../../../../src/daemon/control/artifacts/layers/running-conversions.ts";

it("lets only one of two conversions wait for the other, and only for unsaved layers", () => {
  const running = new RunningConversions({ monotonic: () => 0 });
  const whoWaits = (key: string) => ["a", "b"].filter((id) => running.isComing(key, id));
  const first = running.begin("a", ["base", "middle"]);
  const second = running.begin("b", ["base", "middle", "top"]);
  expect(whoWaits("base")).toEqual(["b"]);
  first.end();
  expect(whoWaits("base")).toEqual([]);
  second.isReading = true;
  expect(running.isComing("base", "a")).toBe(true);
  second.done = 1;
  expect(["base", "middle", "other"].filter((key) => running.isComing(key, "a"))).toEqual([
    "middle",
  ]);
});

it("lets nobody wait for a conversion that has made no progress for a minute", () => {
  let now = 0;
  const running = new RunningConversions({ monotonic: () => now });
  const stalled = running.begin("a", ["base"]);
  now = 60_000;
  expect(running.isComing("base", "b")).toBe(false);
  stalled.noteProgress();
  expect(running.isComing("base", "b")).toBe(true);
});
