import { describe, expect, test } from "vitest";
import {
  isAppError,
  type AppError,
  chooseReplica,
  mergeRequest,
  statusFromReplicas,
  whyNoReplica,
  type NodeFact,
  type ReplicaStatus,
  type SandboxRequest,
  type TemplateRecord,
} from "../../../../src/domain/index.ts";
import { driverFields } from "../../../support/node-capabilities.ts";

const node = (id: string, change: Partial<NodeFact> = {}): NodeFact => ({
  node_id: id,
  node_ip: `10.0.0.${id.length}`,
  address: "",
  instance_type: "cubebox",
  version: "1",
  started_at: "",
  healthy: true,
  drained: false,
  ...driverFields("qemu"),
  driver_detail: "",
  guest_image_version: "g1",
  agent_version: "a1",
  kernel_version: "k1",
  versions_extra: {},
  cpu_count: 1,
  memory_bytes: 0,
  storage: {
    usage_pct: 10,
    total_bytes: 0,
    free_bytes: 0,
    mode: "healthy",
    last_error: "",
    last_updated_at: 0,
  },
  ...change,
});
const replica = (id: string, change: Partial<ReplicaStatus> = {}): ReplicaStatus => ({
  node_id: id,
  node_ip: "",
  status: "READY",
  phase: "READY",
  guest_image_version: "g1",
  agent_version: "a1",
  kernel_version: "k0",
  ...change,
});
const template = { template_id: "tpl-1", status: "READY" } as TemplateRecord;
const choose = (
  replicas: ReplicaStatus[],
  nodes: NodeFact[],
  rest: { preferredNodeId?: string; scope?: string[] } = {},
) =>
  chooseReplica({
    template,
    replicas,
    nodes: new Map(nodes.map((n) => [n.node_id, n])),
    selfId: "b",
    ...rest,
  }).node_id;
const rejection = (work: () => unknown): AppError => {
  try {
    work();
  } catch (error) {
    if (isAppError(error)) return error;
  }
  throw new Error("was not refused");
};

describe("a missing replica", () => {
  const booting = { status: "FAILED", phase: "SNAPSHOTTING" } as const;
  const why = (replicas: ReplicaStatus[], formerName?: string) => {
    const nodes = new Map(["a", "b"].map((id) => [id, node(id)]));
    const input = {
      template: { ...template, kind: "template" as const },
      replicas,
      nodes,
      selfId: "b",
    };
    return whyNoReplica(input, formerName)?.reason;
  };

  test("of a snapshot is explained with the command that delivers the snapshot", () => {
    const input = {
      template: { ...template, template_id: "snap-1", kind: "snapshot" as const },
      replicas: [replica("a")],
      nodes: new Map(),
      selfId: "b",
      preferredNodeId: "b",
    };
    expect(whyNoReplica(input, undefined)).toEqual({
      reason: "it is only on a",
      hint: expect.stringContaining("snapshot deliver snap-1 --node b"),
    });
  });

  test("is explained while it is on its way, but not after it has failed", () => {
    expect(why([replica("a", booting)])).toBe("it is being prepared on a");
    const renamed = "this node was renamed from old to b, so its templates are booting again";
    expect(why([replica("old")], "old")).toBe(renamed);
    expect(why([replica("old"), replica("b", booting)], "old")).toBe(renamed);
    const failed = replica("b", { status: "FAILED", phase: "FAILED" });
    expect(why([replica("old"), failed], "old")).toBeUndefined();
  });
});

describe("the selected replica", () => {
  test("is on a drained node only if that node is preferred", () => {
    const nodes = [node("a"), node("b", { drained: true })];
    expect(choose([replica("a"), replica("b")], nodes)).toBe("a");
    expect(choose([replica("b")], nodes, { preferredNodeId: "b" })).toBe("b");
    expect(rejection(() => choose([replica("b")], nodes)).code).toBe("no_capacity");
  });

  test("is this node's, otherwise that of the node with the smallest disk use", () => {
    const busy = node("c", { storage: { ...node("c").storage, usage_pct: 50 } });
    expect(choose([replica("a"), replica("b")], [node("a"), node("b")])).toBe("b");
    expect(choose([replica("c"), replica("a")], [busy, node("a")])).toBe("a");
  });
  test("is never FAILED or on an unhealthy node", () => {
    const failed = replica("b", { status: "FAILED", phase: "FAILED" });
    expect(choose([failed, replica("a")], [node("a"), node("b")])).toBe("a");
    const down = node("b", { healthy: false });
    expect(choose([replica("b"), replica("a")], [node("a"), down])).toBe("a");
  });
  test("does not exist if all READY ones are stale, and the error lists their nodes in order", () => {
    const old = { guest_image_version: "g0" };
    const error = rejection(() =>
      choose([replica("c", old), replica("a", old)], [node("a"), node("c")]),
    );
    expect(error.code).toBe("template_stale_needs_redo");
    expect(error.meta["nodes"]).toEqual(["a", "c"]);
    expect(error.message).toContain("[a, c]");
  });
  test("is not on another node if the preferred one is not ready", () => {
    const error = rejection(() => choose([replica("a")], [node("a")], { preferredNodeId: "z" }));
    expect(error.code).toBe("template_has_no_ready_replica");
    expect(error.message).toContain("node z");
  });
  test("is within the scope", () => {
    const all = [node("a"), node("b")];
    expect(choose([replica("a"), replica("b")], all, { scope: ["a"] })).toBe("a");
  });
});

describe("merged requests", () => {
  const base: SandboxRequest = {
    annotations: { a: "template", b: "template" },
    labels: { l: "template" },
    volumes: [{ name: "rw" }],
    containers: [{ name: "one" }, { name: "two" }],
    network_type: "tap",
  };
  test("use the request's annotations, and the template's containers if there are none", () => {
    const merged = mergeRequest(
      {
        annotations: { a: "request" },
        containers: [null, { name: "mine" }],
        volumes: [{ name: "v" }],
      },
      base,
    );
    expect(merged.annotations).toEqual({ a: "request", b: "template" });
    expect(merged.containers).toEqual([{ name: "one" }, { name: "mine" }]);
    expect(merged.volumes?.map((v) => v.name)).toEqual(["v", "rw"]);
    expect(merged.network_type).toBe("tap");
  });
  test("can be changed by the caller without an effect on the template", () => {
    const merged = mergeRequest({}, base);
    (merged.containers ?? [])[0]!.name = "changed";
    expect(base.containers?.[0]?.name).toBe("one");
  });
});

describe("a template's status", () => {
  test("is FAILED with the first error if no replica is READY", () => {
    const failed = replica("a", { status: "FAILED", phase: "FAILED", error_message: "no disk" });
    expect(statusFromReplicas(["a"], [failed])).toMatchObject({
      status: "FAILED",
      error: "no disk",
    });
  });
  test("counts a node that never got the artifact as failed", () => {
    expect(statusFromReplicas(["a", "b"], [replica("a")])).toMatchObject({
      status: "PARTIALLY_READY",
      ready: 1,
      failed: 1,
    });
    expect(statusFromReplicas(["a"], [replica("a")]).status).toBe("READY");
  });
});
