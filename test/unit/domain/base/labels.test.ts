import { describe, expect, test } from "vitest";
import {
  LIMITS,
  assertCommit,
  labelFilter,
  normalizeFromImage,
  relabel,
} from "../../../../src/domain/index.ts";

test.each([
  ["team", { team: "red" }, true],
  ["team", { crew: "red" }, false],
  ["team=red", { team: "red" }, true],
  ["team=", { team: "red" }, false],
  ["team=", { team: "" }, true],
  ["query=a=1&b=2", { query: "a=1&b=2" }, true],
  ["query=a", { query: "a=1&b=2" }, false],
  ["toString", { team: "red" }, false],
])("the filter %s on %j: %s", (filter, labels, matches) => {
  expect(labelFilter(filter)(labels)).toBe(matches);
});

describe("labels beyond the limits", () => {
  const many = (count: number, value = "") =>
    Object.fromEntries(Array.from({ length: count }, (_, at) => [`k${at}`, value]));
  const long = many(300, "x".repeat(4_096));

  test.each([
    ["many", many(LIMITS.labels + 1), "at most 1000 labels, not 1001"],
    ["large", long, "characters in all labels together"],
  ])("%s ones are refused in each request", (_name, labels, detail) => {
    expect(() => relabel({}, { labels })).toThrow(detail);
    expect(() => assertCommit({ sandbox_id: "sb-1", labels })).toThrow(detail);
    const request = { source_image_ref: "app", writable_layer_size: "1Gi", labels };
    expect(() => normalizeFromImage(request)).toThrow(detail);
  });

  test.each([
    ["many", many(LIMITS.labels + 100)],
    ["large", long],
  ])("%s ones that are stored can be changed and removed, but get no more", (_name, labels) => {
    expect(relabel(labels, { labels: { k0: null } })).not.toHaveProperty("k0");
    expect(relabel(labels, { labels: { k0: "" } })["k0"]).toBe("");
    expect(() => relabel(labels, { labels: { more: "1" } })).toThrow("must");
  });
});
