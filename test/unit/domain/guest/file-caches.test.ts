import { beforeEach, expect, it } from "vitest";
import { CacheHistory } from "../../../../src/domain/index.ts";

const MIB = 1_048_576;
let history: CacheHistory;

beforeEach(() => void (history = new CacheHistory()));

function read(
  second: number,
  mib: { moved: number; inactive: number; active?: number; refaults?: number },
) {
  const { moved, inactive, active = 0, refaults = 0 } = mib;
  const reading = {
    inactiveBytes: inactive * MIB,
    totalBytes: (inactive + active) * MIB,
    refaultBytes: refaults * MIB,
  };
  history.noteReading(second * 1_000, reading, moved * MIB);
}
const coldMib = (second: number, pressure = 0) =>
  history.findColdBytes(second * 1_000, pressure) / MIB;

it("only what a busy guest has left unused for 25 s is due, and only once", () => {
  for (const step of [1, 2, 3]) read(step * 10, { moved: step * 100, inactive: step * 100 });
  expect([34, 35, 45, 55].map((second) => coldMib(second))).toEqual([0, 100, 200, 300]);
  history.noteReclaim(100 * MIB);
  expect([35, 45].map((second) => coldMib(second))).toEqual([0, 100]);
});

it("pages are due sooner as the host fills", () => {
  read(0, { moved: 100, inactive: 100 });
  expect([coldMib(6, 0.5), coldMib(7, 0.5), coldMib(0, 1)]).toEqual([0, 100, 100]);
});

it("files that were used again stay until the guest is long idle, or the host is full", () => {
  read(0, { moved: 100, inactive: 100 });
  read(25, { moved: 100, inactive: 0, active: 100 });
  expect(coldMib(1_000)).toBe(0);
  expect([history.isAllDue(599_000, 0), history.isAllDue(9_000, 0.99)]).toEqual([false, false]);
  expect([history.isAllDue(600_000, 0), history.isAllDue(0, 1)]).toEqual([true, true]);
  history.noteReclaim(Infinity);
  expect(history.isAllDue(600_000, 1)).toBe(false);
});

it("pages that a reclaim has made inactive do not wake an idle guest again", () => {
  read(0, { moved: 200, inactive: 100, active: 100 });
  history.noteReclaim(100 * MIB);
  read(30, { moved: 200, inactive: 50, active: 50 });
  expect([coldMib(1_000), history.mayHaveGrown(200 * MIB)]).toEqual([0, false]);
});

it("a guest that reads reclaimed pages again keeps its pages longer, also at checkpoints", () => {
  read(0, { moved: 100, inactive: 100 });
  expect(history.findBytesBeforeSave(0, true)).toBe(100 * MIB);
  history.noteReclaim(100 * MIB);
  read(60, { moved: 200, inactive: 100, refaults: 100 });
  expect([coldMib(159), coldMib(160)]).toEqual([0, 100]);
  expect([true, false].map((runsOn) => history.findBytesBeforeSave(61_000, runsOn) / MIB)).toEqual([
    0, 100,
  ]);
});

it("a template's shared cache stays until the guest has added as much", () => {
  read(0, { moved: 50, inactive: 550 });
  expect([coldMib(100), history.findBytesBeforeSave(0, false)]).toEqual([0, 0]);
  read(100, { moved: 500, inactive: 1_000 });
  expect(coldMib(125)).toBe(1_000);
});
