import { expect, it } from "vitest";
import { FairShares, findSurplus, hasShareLeft } from "../../../../src/domain/index.ts";

const surplus = (names: string, each: number, total: number) =>
  findSurplus(names.split(" "), { each, total }, (name) => name[0]).join(" ");

it("takes the oldest entries of a project above its own limit, and none of another", () => {
  expect(surplus("b1 a1 a2 a3 a4", 2, 10)).toBe("a1 a2");
});

it("takes from the largest project above the total, and the oldest among equal projects", () => {
  expect(surplus("b1 a1 a2 a3 c1 c2", 4, 4)).toBe("a1 a2");
  expect(surplus("a1 b1 c1 d1", 2, 2)).toBe("a1 b1");
});

it("counts sizes, replaces a key, and keeps the newest entry even if it is too large", () => {
  const shares = new FairShares<string, string>({ each: 10, total: 20 });
  shares.set(undefined, "own", "first", 9);
  expect(shares.set(undefined, "own", "second", 9)).toEqual([]);
  shares.set("a", "small", "", 1);
  expect(shares.set("a", "large", "kept", 11).map(({ key }) => key)).toEqual(["small"]);
  expect([shares.get("own"), shares.get("large")]).toEqual(["second", "kept"]);
});

it("stays within the total for any number of projects, and leaves each an equal part", () => {
  const shares = new FairShares<number, undefined>({ each: 50, total: 100 });
  for (let key = 0; key < 5; key++) shares.set("quiet", -1 - key, undefined);
  for (let key = 0; key < 5_000; key++) shares.set(`p${Math.floor(key / 300)}`, key, undefined);
  const kept = [...shares.entries()];
  expect(kept).toHaveLength(100);
  expect(kept.filter(({ project }) => project === "quiet")).toHaveLength(5);
});

it("leaves room for later projects when earlier ones take all that they can", () => {
  const taken: number[] = [];
  for (let used = 0; taken.length < 8;) {
    let own = 0;
    for (; hasShareLeft({ each: 16, total: 64 }, own, used); own++) used++;
    taken.push(own);
  }
  expect(taken).toEqual([16, 16, 16, 8, 4, 2, 1, 1]);
});
