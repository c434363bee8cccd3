import { describe, expect, test } from "vitest";
import { clusterAttention, removalCost } from "../../../../src/domain/index.ts";
import { aCluster, aLoneNode, aReplica, aTemplate } from "../../../support/fake-http-service.ts";

const view = () => ({ ...aCluster(), node_id: "node-1" });
const at = (...nodes: string[]) => nodes.map((node_id) => aReplica({ node_id }));

describe("the cost of a removal", () => {
  test("includes templates that are only ready there", () => {
    const templates = [
      aTemplate({ template_id: "tpl-only", replicas: at("node-2") }),
      aTemplate({ template_id: "tpl-both", replicas: at("node-2", "node-3") }),
      aTemplate({
        template_id: "tpl-half",
        replicas: [...at("node-2"), aReplica({ node_id: "node-3", status: "FAILED" })],
      }),
    ];
    const cost = removalCost("node-2", view(), templates);
    expect(cost.onlyReplicas.map((one) => one.template_id)).toEqual(["tpl-only", "tpl-half"]);
    expect(removalCost("node-5", view(), templates).onlyReplicas).toEqual([]);
  });

  test.each([
    ["the node that is asked", "node-1", view(), "let it leave"],
    ["no member", "node-9", view(), "not a member"],
    ["a lone node", "node-1", aLoneNode(), "not in a cluster"],
  ])("%s cannot be removed", (_name, id, given, why) => {
    expect(removalCost(id, given, []).blocked).toContain(why);
  });

  test("a removal needs a quorum, and with two nodes both", () => {
    const quorum = { ...view().quorum, available: false };
    expect(removalCost("node-2", { ...view(), quorum }, []).blocked).toContain("no quorum");
    const two = { ...quorum, voters: ["node-1", "node-2"] };
    expect(removalCost("node-2", { ...view(), quorum: two }, []).blocked).toContain("needs both");
    expect(removalCost("node-2", view(), []).blocked).toBe("");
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
