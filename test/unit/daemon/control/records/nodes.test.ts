/** Tests on which nodes a template is made. */
import { describe, expect, test } from "vitest";
import { targetNodes } from "../../../../../src/daemon/control/records/nodes.ts";
import type { NodeFact } from "../../../../../src/domain/index.ts";

const node = (node_id: string, more: Partial<NodeFact> = {}): NodeFact =>
  ({ node_id, node_ip: `10.0.0.${node_id.length}`, healthy: true, ...more }) as NodeFact;

function rejection(nodes: readonly NodeFact[], scope: readonly string[]): unknown {
  try {
    return targetNodes(nodes, scope);
  } catch (error) {
    return error;
  }
}

describe("the nodes of a new template", () => {
  test("are all healthy nodes that are not drained", () => {
    const nodes = [node("a"), node("bb", { healthy: false }), node("ccc", { drained: true })];
    expect(targetNodes(nodes, [])).toEqual(["a"]);
  });

  test("are refused with the names in the scope that are unhealthy or unknown", () => {
    const nodes = [node("b"), node("aa", { healthy: false })];
    expect(rejection(nodes, ["b", "zz", "aa", "zz"])).toMatchObject({
      code: "invalid_request",
      message: "target nodes are not healthy or not found: aa,zz",
      meta: { errors: [{ pointer: "/distribution_scope" }] },
    });
  });

  test("can be given by address", () => {
    expect(targetNodes([node("a"), node("bb")], ["10.0.0.2"])).toEqual(["bb"]);
  });

  test("are refused with no_template_nodes when none is available", () => {
    for (const nodes of [[], [node("a", { healthy: false })], [node("a", { drained: true })]]) {
      expect(rejection(nodes, [])).toMatchObject({ code: "no_template_nodes" });
    }
  });
});
