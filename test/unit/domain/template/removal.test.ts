import { describe, expect, test } from "vitest";
import { clusterAttention, isReadyOnlyAt } from "../../../../src/domain/index.ts";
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
    const findOnlyAt = (id: string) =>
      templates.filter((one) => isReadyOnlyAt(id, one)).map((one) => one.template_id);
    expect(findOnlyAt("node-2")).toEqual(["tpl-only", "tpl-half"]);
    expect(findOnlyAt("node-5")).toEqual([]);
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
