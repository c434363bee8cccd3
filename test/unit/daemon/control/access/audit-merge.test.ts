/** Tests the order of rows from several nodes, page by page. */
import { expect, test } from "vitest";
import {
  mergeSlices,
  type NodeSlice,
} from "../../../../../src/daemon/control/access/audit-merge.ts";
import { thinned } from "../../../../../src/daemon/control/access/audit-witness.ts";
import { anAuditEntry } from "../../../../support/fake-access.ts";

const row = (node_id: string, sequence: number, at: string) =>
  anAuditEntry({ node_id, sequence, at });
const slice = (
  nodeId: string,
  rows: NodeSlice["rows"],
  more: Partial<NodeSlice> = {},
): NodeSlice => {
  const last = rows.at(-1);
  const reached = { reached: last?.sequence ?? 0, reached_at: last?.at ?? "" };
  return { nodeId, rows, ...reached, more: false, ...more };
};
const names = (rows: NodeSlice["rows"]) => rows.map((one) => `${one.node_id}${one.sequence}`);

test("rows are merged newest first, and the rest of each node comes with the next page", () => {
  const a = slice("a", [row("a", 3, "09"), row("a", 2, "05"), row("a", 1, "01")]);
  const b = slice("b", [row("b", 8, "07"), row("b", 7, "02")]);
  const { items, positions } = mergeSlices([a, b], 3, false);
  expect(names(items)).toEqual(["a3", "b8", "a2"]);
  expect([...positions]).toEqual([
    ["a", 2],
    ["b", 8],
  ]);
});

test("a node that stopped early holds back older rows of the others", () => {
  const a = slice("a", [], { reached: 50, reached_at: "06", more: true });
  const b = slice("b", [row("b", 8, "07"), row("b", 7, "02")]);
  const { items, positions } = mergeSlices([a, b], 10, false);
  expect(names(items)).toEqual(["b8"]);
  expect([positions.get("a"), positions.get("b")]).toEqual([50, 8]);
});

test("a clock that was set back changes no node's own order", () => {
  const a = slice("a", [row("a", 3, "02"), row("a", 2, "09"), row("a", 1, "01")]);
  const { items } = mergeSlices([a, slice("b", [row("b", 1, "05")])], 10, false);
  expect(names(items)).toEqual(["b1", "a3", "a2", "a1"]);
});

test("later rows are merged oldest first, and nothing is skipped", () => {
  const a = slice("a", [row("a", 4, "04"), row("a", 5, "08")]);
  const b = slice("b", [row("b", 9, "05")]);
  const { items, positions } = mergeSlices([a, b], 2, true);
  expect(names(items)).toEqual(["a4", "b9"]);
  expect([...positions]).toEqual([
    ["a", 4],
    ["b", 9],
  ]);
});

test("notes of a trail are thinned, but some of every time stay", () => {
  const heads = Array.from({ length: 257 }, (_, at) => ({ sequence: at, hash: "", at: "" }));
  const kept = thinned(heads).map(({ sequence }) => sequence);
  expect([kept.length, kept[0], kept[1], kept.at(-1)]).toEqual([193, 0, 2, 256]);
});
