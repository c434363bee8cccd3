import { expect, it } from "vitest";
import { pendingReplicas, type ReplicaStatus } from "../../../../src/domain/index.ts";
import { aReplica } from "../../../support/fake-http-service.ts";
import { templateValue } from "../../../support/storage.ts";

const template = { ...templateValue("tpl-1"), desired_nodes: ["a", "b", "c"] };
const findNode = (id: string) => (id === "c" ? undefined : { node_ip: `ip-${id}` });
const begun: ReplicaStatus[] = [aReplica({ node_id: "a" })];

it("a node that should hold the template and has not started on it is PENDING", () => {
  const requested = { ...template, generation: 2, generations: { b: 3 } };
  const pending = { status: "PENDING", phase: "PENDING", instance_type: template.instance_type };
  expect(pendingReplicas(requested, begun, findNode)).toEqual([
    { ...pending, node_id: "b", node_ip: "ip-b", generation: 3 },
    { ...pending, node_id: "c", node_ip: "", generation: 2 },
  ]);
});

it.each(["FAILED", "DELETING"] as const)("nobody begins one of a template that is %s", (status) => {
  expect(pendingReplicas({ ...template, status }, begun, findNode)).toEqual([]);
});
