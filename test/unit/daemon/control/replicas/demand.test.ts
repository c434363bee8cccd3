import { expect, it } from "vitest";
import { Demand } from "../../../../../src/daemon/control/replicas/demand.ts";

const MINUTE_MS = 60_000;

function openDemand(count: number) {
  const time = { ms: 0 };
  const demand = new Demand({ monotonic: () => time.ms });
  for (let at = 0; at < count; at++) demand.note(`tpl-${at}`);
  return { time, demand };
}

it("forgets a template an hour after its last use, unless it has sandboxes", () => {
  const { time, demand } = openDemand(3);
  time.ms = 59 * MINUTE_MS;
  demand.note("tpl-0");
  expect(demand.expire(() => false)).toEqual([]);
  time.ms = 61 * MINUTE_MS;
  expect(demand.expire((id) => id === "tpl-1")).toEqual(["tpl-2"]);
  expect(["tpl-0", "tpl-1", "tpl-2"].map((id) => demand.has(id))).toEqual([true, true, false]);
});

it("keeps the last hundred of thousands, and all whose start may still be under way", () => {
  const { time, demand } = openDemand(3_000);
  expect(demand.expire(() => false)).toEqual([]);
  time.ms = 2 * MINUTE_MS;
  expect(demand.expire(() => false)).toHaveLength(2_900);
  expect([demand.has("tpl-2899"), demand.has("tpl-2900")]).toEqual([false, true]);
});
