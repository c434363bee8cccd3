/** Shows that the long run notices growth, and excuses only work on a lost host. */
import { describe, expect, it } from "vitest";
import { compareThirds, type Sample } from "./growth.ts";
import { findLostWork } from "./losses.ts";
import { toRowKind } from "./rows.ts";

/** Makes 30 samples of one value, which is a function of the run's progress. */
const toSamples = (name: string, toValue: (progress: number) => number | undefined): Sample[] =>
  Array.from({ length: 30 }, (_, index) => {
    const progress = (index + 1) / 30;
    const value = toValue(progress);
    return { progress, subjects: { host: value === undefined ? {} : { [name]: value } } };
  });

const compare = (...args: Parameters<typeof toSamples>) => compareThirds(toSamples(...args))[0];

describe("growth", () => {
  it("is more than a fifth from the middle third to the last third", () => {
    expect(compare("threads", (at) => (at > 2 / 3 ? 24 : 20))?.hasGrown).toBe(false);
    expect(compare("threads", (at) => (at > 2 / 3 ? 25 : 20))).toEqual({
      subject: "host",
      name: "threads",
      middle: 20,
      last: 25,
      hasGrown: true,
      retention: undefined,
    });
  });

  it("is neither a warm-up in the first third nor a single peak", () => {
    expect(compare("live memory", (at) => Math.min(100, at * 300))?.hasGrown).toBe(false);
    expect(compare("descriptors", (at) => (at === 1 ? 900 : 90))?.hasGrown).toBe(false);
  });

  it("includes a kind of row that appears late, unless it has only a few rows", () => {
    expect(compare("rows refs", (at) => (at > 2 / 3 ? 11 : undefined))?.hasGrown).toBe(true);
    expect(compare("rows refs", (at) => (at > 2 / 3 ? 10 : undefined))?.hasGrown).toBe(false);
  });

  it("has a retention only for what the product keeps on purpose", () => {
    expect(compare("rows audit", (at) => at * 900)?.retention).toContain("audit_rows");
    for (const name of ["rows sandbox", "rows template snap", "disk sandboxes", "processes"])
      expect(compare(name, (at) => at * 900)).toMatchObject({
        hasGrown: true,
        retention: undefined,
      });
  });

  it("cannot be judged without samples from both thirds", () => {
    expect(() => compareThirds(toSamples("threads", () => 1).slice(-5))).toThrow("too short");
  });
});

describe("a failed task", () => {
  const failure = { task: "task00007", user: "e2b", beganAt: 100, endedAt: 200 };
  const loss = { address: "10.77.0.2", at: 150, contents: '{"labels":{"task":"task00006"}}' };
  const request = { user: "e2b", address: loss.address, endedAt: 180 };

  it("is excused by its sandbox on the lost host, or by a request that the loss has cut", () => {
    expect(findLostWork(failure, [{ ...loss, contents: "task00007_data" }], [])).toContain(
      "sandbox",
    );
    expect(findLostWork(failure, [loss], [request])).toContain("request");
  });

  it("is not excused by other work, or by an earlier or later loss", () => {
    const others = [
      { ...request, user: "compose" },
      { ...request, address: "10.77.0.1" },
      { ...request, endedAt: 140 },
    ];
    expect(findLostWork(failure, [loss], others)).toBeUndefined();
    for (const at of [99, 201])
      expect(
        findLostWork(failure, [{ ...loss, at, contents: "task00007" }], [request]),
      ).toBeUndefined();
  });
});

it("rows are counted by kind, so that a history does not hide a leak beside it", () => {
  const toKind = (table: string, key: string, text = '1:{"value":{}}') =>
    toRowKind({ table, key, text });
  expect(toKind("entry", "template\0snap-1f\0cluster")).toBe("template snap");
  expect(toKind("entry", "template\0tpl-abc\0cluster")).toBe("template tpl");
  expect(toKind("entry", "template\0tpl-abc\0cluster", '1:{"version":2}')).toBe("tombstone");
  expect(toKind("setting", "ended-sandbox/sb-1")).toBe("setting ended-sandbox");
  expect(toKind("job-log", "image-1/0001")).toBe("job-log");
});
