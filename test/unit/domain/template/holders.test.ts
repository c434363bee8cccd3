import { describe, expect, it } from "vitest";
import {
  IMAGE_IS_LOST,
  chooseHolders,
  firstHolders,
  statusFromHolders,
  type HolderSight,
  type NodeFact,
} from "../../../../src/domain/index.ts";
import { aNode, aReplica } from "../../../support/fake-http-service.ts";

const artifact = { build_key: "key" };
const plain = (node_id: string) => aNode({ node_id });
/** The nodes in the order in which they get the image. */
const [A = "", B = "", C = "", D = ""] = [1, 2, 3, 4].reduce<string[]>((order, copies) => {
  const holders = firstHolders({ copies }, artifact, ["n1", "n2", "n3", "n4"].map(plain));
  return [...order, ...holders.filter((id) => !order.includes(id))];
}, []);
const DOWN = { healthy: false };
const FULL = { storage: { ...aNode().storage, mode: "reject" as const } };

interface Cluster {
  readonly whole?: readonly string[];
  readonly facts?: Readonly<Record<string, Partial<NodeFact>>>;
  readonly awaited?: readonly string[];
  readonly removed?: string;
}

const see = ({ whole = [A, B], facts = {}, awaited = [], removed }: Cluster): HolderSight => ({
  artifact,
  nodes: [A, B, C, D]
    .filter((id) => id !== removed)
    .map((node_id) => aNode({ node_id, ...facts[node_id] })),
  isMember: (id) => id !== removed,
  isWhole: (id) => whole.includes(id),
  isAwaited: (id) => awaited.includes(id),
});

it("spreads images evenly, and moves only a lost node's share", () => {
  const nodes = ["n1", "n2", "n3", "n4"].map(plain);
  const place = (some: NodeFact[]) =>
    Array.from({ length: 400 }, (_, at) => firstHolders({}, { build_key: `k${at}` }, some));
  const [before, after] = [place(nodes), place(nodes.slice(1))];
  for (const { node_id } of nodes) {
    expect(Math.abs(before.flat().filter((id) => id === node_id).length - 200)).toBeLessThan(35);
  }
  const kept = before.map((holders) => holders.filter((id) => id !== "n1"));
  expect(kept.every((ids, at) => ids.every((id) => after[at]?.includes(id)))).toBe(true);
});

describe("the holders of a template with two copies", () => {
  it.each<[string, string[], Cluster, string[]]>([
    ["stay, also if they are not the first choice", [C, D], { whole: [C, D] }, [C, D]],
    ["wait for a node that restarts", [A, B], { facts: { [A]: DOWN }, awaited: [A] }, [A, B]],
    ["gain a node for one that stays down", [A, B], { facts: { [A]: DOWN } }, [A, B, C]],
    ["gain a node for a drained one", [A, B], { facts: { [B]: { drained: true } } }, [A, B, C]],
    ["gain a node for a removed one", [A, B], { removed: A }, [B, C]],
    ["pass over a full node", [A, B], { facts: { [A]: DOWN, [C]: FULL } }, [A, B, D]],
    ["prefer a node with a copy", [A, B], { facts: { [A]: DOWN }, whole: [A, B, D] }, [A, B, D]],
    ["keep a full node that has its copy", [A, B], { facts: { [A]: FULL } }, [A, B]],
    ["keep the old node during the transfer", [A, B, C], { facts: { [A]: DOWN } }, [A, B, C]],
    ["lose it afterwards", [A, B, C], { facts: { [A]: DOWN }, whole: [A, B, C] }, [B, C]],
    ["lose the new node if the old one returns first", [A, B, C], {}, [A, B]],
  ])("%s", (_name, desired_nodes, cluster, wanted) => {
    expect(chooseHolders({ request: {}, copies: 2, desired_nodes }, see(cluster))).toEqual(
      wanted.toSorted(),
    );
  });

  it("keep a drained node that no node in the scope can replace", () => {
    const template = { request: {}, copies: 2, desired_nodes: [A, B], distribution_scope: [A, B] };
    const sight = see({ facts: { [A]: { drained: true } } });
    expect(chooseHolders(template, sight)).toEqual([A, B].sort());
  });
});

it.each<[string, Cluster, string]>([
  ["both holders have it", {}, ""],
  ["one holder is down", { facts: { [A]: DOWN } }, ""],
  ["both restart", { facts: { [A]: DOWN, [B]: DOWN }, awaited: [A, B] }, ""],
  ["a holder lacks it", { whole: [A] }, `${B} is fetching its image`],
  ["both stay down", { facts: { [A]: DOWN, [B]: DOWN } }, IMAGE_IS_LOST],
])("reports the state of an image when %s", (_name, cluster, last_error) => {
  expect(statusFromHolders([A, B], see(cluster), (node_id) => aReplica({ node_id }))).toEqual({
    status: last_error === "" ? "READY" : "PARTIALLY_READY",
    last_error,
  });
});
