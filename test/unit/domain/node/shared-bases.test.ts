import { expect, test } from "vitest";
import { choosePreferredBases, toSentDescription } from "../../../../src/domain/index.ts";

const node = (node_id: string, digest: string, is_used = false, name = "small") => ({
  node_id,
  base_snapshots: [{ name, digest, is_used }],
});

test.each([
  ["the base in use", [node("a", "1"), node("b", "1"), node("c", "2", true)], ["c"]],
  ["the base of most nodes", [node("a", "1"), node("b", "2"), node("c", "2")], ["b", "c"]],
  ["the lowest digest", [node("a", "2", true), node("b", "1", true)], ["b"]],
])("all nodes prefer %s, in whatever order they know the others", (_, nodes, holders) => {
  for (const known of [nodes, nodes.toReversed()])
    expect(choosePreferredBases(known).get("small")?.holders.toSorted()).toEqual(holders);
});

test("bases of other names do not compete, and a node may have none", () => {
  const nodes = [node("a", "1", true), node("b", "2", false, "large"), { node_id: "c" }];
  const chosen = [...choosePreferredBases(nodes)].map(([name, { digest }]) => [name, digest]);
  expect(Object.fromEntries(chosen)).toEqual({ small: "1", large: "2" });
});

test("a cluster with nodes of 0.5.0 gets saved guests without their size limit", () => {
  const description = { cpus: 4, max_cpus: 1, max_memory_mib: 256 };
  expect(toSentDescription(description, false)).toEqual({ cpus: 4 });
  expect(toSentDescription(description, true)).toEqual(description);
});
