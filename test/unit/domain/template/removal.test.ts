import { describe, expect, test } from "vitest";
import {
  assertNothingLost,
  clusterAttention,
  findOnlyCopies,
  removalCost,
  type ReplicaStatus,
  type TemplateRecord,
} from "../../../../src/domain/index.ts";
import { templateValue } from "../../../support/storage.ts";
import {
  aCluster,
  aLoneNode,
  aReplica,
  aSwarms,
  aTemplate,
} from "../../../support/fake-http-service.ts";

const view = () => ({ ...aCluster(), node_id: "node-1" });
const at = (...nodes: string[]) => nodes.map((node_id) => aReplica({ node_id }));

describe("the cost of a removal", () => {
  test("includes templates that are only ready there, and artifacts that are only complete there", () => {
    const templates = [
      aTemplate({ template_id: "tpl-only", replicas: at("node-2") }),
      aTemplate({ template_id: "tpl-both", replicas: at("node-2", "node-3") }),
      aTemplate({
        template_id: "tpl-half",
        replicas: [...at("node-2"), aReplica({ node_id: "node-3", status: "FAILED" })],
      }),
    ];
    const cost = removalCost("node-2", view(), templates, aSwarms());
    expect(cost.onlyReplicas.map((one) => one.template_id)).toEqual(["tpl-only", "tpl-half"]);
    expect(cost.onlyCopies).toEqual([]);
    expect(removalCost("node-5", view(), templates, aSwarms()).onlyReplicas).toEqual([]);
  });

  test("ignores a complete copy if another node has one", () => {
    const [swarm] = aSwarms();
    expect(removalCost("node-1", view(), [], [swarm!]).onlyCopies).toEqual(["art-1"]);
    const whole = swarm!.nodes.map((node) => ({ ...node, complete: true }));
    expect(removalCost("node-1", view(), [], [{ ...swarm!, nodes: whole }]).onlyCopies).toEqual([]);
  });

  test.each([
    ["the node that is asked", "node-1", view(), "let it leave"],
    ["no member", "node-9", view(), "not a member"],
    ["a lone node", "node-1", aLoneNode(), "not in a cluster"],
  ])("%s cannot be removed", (_name, id, given, why) => {
    expect(removalCost(id, given, [], []).blocked).toContain(why);
  });

  test("a removal needs a quorum, and with two nodes both", () => {
    const quorum = { ...view().quorum, available: false };
    expect(removalCost("node-2", { ...view(), quorum }, [], []).blocked).toContain("no quorum");
    const two = { ...quorum, voters: ["node-1", "node-2"] };
    expect(removalCost("node-2", { ...view(), quorum: two }, [], []).blocked).toContain(
      "needs both",
    );
    expect(removalCost("node-2", view(), [], []).blocked).toBe("");
  });
});

describe("data that exists on one node only and cannot be made again", () => {
  const template = (id: string, more: Partial<TemplateRecord> = {}): TemplateRecord => ({
    ...templateValue(id),
    artifact_id: `rfs-${id}`,
    ...more,
  });
  const snapshot = { kind: "snapshot" } as const;
  const sight = (
    templates: readonly TemplateRecord[],
    nodes: Readonly<Record<string, readonly string[]>>,
  ) => ({
    templates,
    listReplicas: (id: string) =>
      ["a", "b"].map((node_id) =>
        aReplica({ node_id, status: nodes[id]?.includes(node_id) === true ? "READY" : "FAILED" }),
      ),
    findBuildKey: (id: string) => (id === "rfs-committed" ? "commit:committed" : "image"),
    listHolders: (id: string) => nodes[id] ?? [],
    imported: new Set(["old-import"]),
  });

  test("includes snapshots of sandboxes without another ready replica", () => {
    const templates = [
      template("alone", { ...snapshot, display_name: "before" }),
      template("twice", snapshot),
      template("elsewhere", snapshot),
      template("nowhere", snapshot),
      template("going", { ...snapshot, status: "DELETING" }),
    ];
    const nodes = { alone: ["a"], twice: ["a", "b"], elsewhere: ["b"], going: ["a"] };
    const found = findOnlyCopies("a", sight(templates, nodes));
    expect(found).toEqual([{ kind: "snapshot", template_id: "alone", display_name: "before" }]);
  });

  test("includes a snapshot that its node cannot use now, which is no copy for other nodes", () => {
    const failed = { status: "FAILED", kept: true } as const;
    const ready = aReplica({ node_id: "a", status: "READY" });
    const idsAt = (nodeId: string, replicas: readonly ReplicaStatus[]) =>
      findOnlyCopies(nodeId, {
        ...sight([template("snap-1", snapshot)], {}),
        listReplicas: () => replicas,
      }).map((one) => one.template_id);
    expect(idsAt("a", [aReplica({ node_id: "a", ...failed })])).toEqual(["snap-1"]);
    expect(idsAt("a", [ready, aReplica({ node_id: "b", ...failed })])).toEqual(["snap-1"]);
    expect(idsAt("b", [ready, aReplica({ node_id: "b", ...failed })])).toEqual([]);
  });

  test("includes templates that cannot be built from an image, and no others", () => {
    const ids = ["built", "committed", "old-import"];
    const templates = [...ids.map((id) => template(id)), template("new", { imported_at: "now" })];
    const held = Object.fromEntries([...ids, "new"].map((id) => [`rfs-${id}`, ["a"]]));
    const listIds = (nodes: Record<string, string[]>) =>
      findOnlyCopies("a", sight(templates, nodes)).map((one) => one.template_id);
    expect(listIds(held)).toEqual(["committed", "new", "old-import"]);
    expect(listIds({ ...held, "rfs-new": ["a", "b"] })).toEqual(["committed", "old-import"]);
  });

  test("is listed in the error, with what to do", () => {
    expect(() => assertNothingLost("a", [])).not.toThrow();
    const copies = Array.from({ length: 21 }, (_, index) => ({
      kind: "snapshot" as const,
      template_id: `snap-${index}`,
      display_name: index === 0 ? "before" : "",
    }));
    const rejection = () => assertNothingLost("a", copies);
    expect(rejection).toThrow("only a has snap-0 (before), snap-1, ");
    expect(rejection).toThrow("snap-19 and 1 more");
    expect(rejection).toThrow("--accept-data-loss");
    expect(rejection).toThrow(
      expect.objectContaining({ code: "data_would_be_lost", meta: { only_copies: copies } }),
    );
  });
});

describe("problems of a cluster that need an operator", () => {
  test("there are none for a lone node", () => {
    expect(clusterAttention(aLoneNode())).toEqual([]);
  });

  test("are sorted: no quorum, dead members, members that differ", () => {
    const members = view().members.map((one) =>
      one.node_id === "node-4" ? { ...one, liveness: "dead" as const } : one,
    );
    const quorum = { ...view().quorum, available: false, note: "2 of 5 voters are up" };
    const found = clusterAttention({ ...view(), members, quorum });
    expect(found.map((one) => one.subject)).toEqual(["no quorum", "node-4", "node-2"]);
    expect(found[0]?.why).toBe("2 of 5 voters are up");
    expect(found[2]?.why).toContain("in 1 entry");
  });
});
