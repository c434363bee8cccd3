import { describe, expect, it } from "vitest";
import {
  abandonedDelivery,
  requestedNodes,
  assertNoOther,
  assertSameRequest,
  deliverSnapshotSchema,
  deliveryError,
  deliveryProgress,
  planCopies,
  planDelivery,
  snapshotOperation,
  snapshotStatus,
  type DeliveryState,
  type NodeFact,
  type ReplicaStatus,
} from "../../../../src/domain/index.ts";
import { aSnapshot, aSnapshotJob } from "../../../support/fake-snapshots.ts";
import { driverFields } from "../../../support/node-capabilities.ts";

const versions = { guest_image_version: "g1", agent_version: "a1", kernel_version: "k1" };
const MACHINE = { machine: "q35", qemu: "9.1" };

const node = (node_id: string, more: Partial<NodeFact> = {}): NodeFact =>
  ({
    node_id,
    node_ip: `10.0.0.${node_id.charCodeAt(0)}`,
    healthy: true,
    drained: false,
    ...driverFields(more.driver ?? "qemu"),
    ...versions,
    versions_extra: MACHINE,
    storage: { mode: "healthy", usage_pct: 10, total_bytes: 1e9, free_bytes: 1e8 },
    ...more,
  }) as NodeFact;
const replica = (node_id: string, more: Partial<ReplicaStatus> = {}): ReplicaStatus => ({
  node_id,
  node_ip: "",
  status: "READY",
  phase: "READY",
  ...versions,
  versions_extra: MACHINE,
  ...more,
});
const state = (more: Partial<DeliveryState> = {}): DeliveryState => ({
  snapshot: aSnapshot("snap-1", { rootfs_size_bytes_at_snapshot: 1_000 }),
  replicas: [replica("b")],
  nodes: [node("a"), node("b"), node("c")],
  selfId: "a",
  rootfsBytes: () => 500,
  ...more,
});
const rejection = (of: Partial<DeliveryState>, requested: readonly string[] = ["c"]): unknown => {
  try {
    return planDelivery(state(of), requested);
  } catch (error) {
    return error;
  }
};

it("the copies of an arm64 snapshot go to the nodes that run arm64", () => {
  const arm = { architectures: ["arm64"] };
  const snapshot = aSnapshot("snap-1", { request: { architecture: "arm64" } });
  const nodes = [node("a"), node("b", arm), node("c", arm)];
  expect(planCopies(state({ snapshot, nodes }), 3, () => false).targets).toEqual(["c"]);
});

describe("receivers of a delivery, and the node that carries it out", () => {
  it("this node carries it out if it has the snapshot, otherwise another holder", () => {
    expect(planDelivery(state(), ["c"])).toEqual({ carrier: "b", targets: ["c"], skipped: [] });
    const held = { replicas: [replica("b"), replica("a")] };
    expect(planDelivery(state(held), ["c"]).carrier).toBe("a");
    expect(planDelivery(state({ ...held, selfId: "c" }), ["c"]).carrier).toBe("a");
    expect(planDelivery(state({ ...held, selfId: "b" }), ["c"]).carrier).toBe("b");
  });

  it("receivers are given by id or address, and counted once, including holders", () => {
    const requested = requestedNodes({ nodes: ["c", "10.0.0.99", "b", "c"] });
    expect(requested).toEqual(["10.0.0.99", "b", "c"]);
    expect(planDelivery(state(), requested).targets).toEqual(["b", "c"]);
    expect(requestedNodes({ nodes: "ALL" })).toEqual([]);
    expect(deliverSnapshotSchema.safeParse({ nodes: [] }).success).toBe(false);
    expect(deliverSnapshotSchema.safeParse({ nodes: "all" }).success).toBe(false);
  });

  it("a node that can only boot the disk gets it on request, or when no node runs the memory", () => {
    const updated = {
      versions_extra: { machine: "other" },
      driver_capabilities: ["transfer", "boot_snapshot"],
    };
    const nodes = [node("b"), node("c", updated)];
    expect(rejection({ nodes })).toMatchObject({ message: expect.stringContaining("with --boot") });
    expect(rejection({ nodes, isForBoot: true })).toMatchObject({ targets: ["c"] });
    expect(rejection({ nodes: [node("b", updated), node("c", updated)] })).toMatchObject({
      targets: ["c"],
    });
  });

  it("a delivery to all nodes skips those that cannot have it, with the reason", () => {
    const nodes = [
      node("a"),
      node("b"),
      node("c", { drained: true }),
      node("d", { healthy: false }),
      node("e", { driver: "rootfs" }),
    ];
    const { targets, skipped } = planDelivery(state({ nodes }), []);
    expect(targets).toEqual(["a", "b"]);
    expect(skipped.map(({ node_id, reason }) => `${node_id}: ${reason}`)).toEqual([
      "c: node c is drained",
      "d: node d is down",
      "e: the snapshot cannot resume on node e: it was frozen by the driver qemu, but the node runs rootfs",
    ]);
    const nobody = [node("b"), node("c", { drained: true })];
    expect(rejection({ nodes: nobody }, [])).toMatchObject({ code: "invalid_request" });
    expect(planDelivery(state({ nodes: [node("b")] }), []).targets).toEqual(["b"]);
  });
});

describe("errors before anything is copied", () => {
  it.each([
    ["a template", { snapshot: aSnapshot("t", { kind: "template" }) }, "snapshot_not_found"],
    ["one that is gone", { snapshot: undefined }, "snapshot_not_found"],
    ["one that goes", { snapshot: aSnapshot("s", { status: "DELETING" }) }, "snapshot_deleting"],
    ["one that is made", { snapshot: aSnapshot("s", { status: "CREATING" }) }, "wrong_status"],
    ["one that nobody has", { replicas: [] }, "template_has_no_ready_replica"],
    [
      "one whose nodes are down",
      { nodes: [node("a"), node("b", { healthy: false }), node("c")] },
      "template_has_no_ready_replica",
    ],
    ["a node that is not a member", { nodes: [node("b")] }, "node_not_found"],
    [
      "a node that is down",
      { nodes: [node("b"), node("c", { healthy: false })] },
      "peer_unreachable",
    ],
    [
      "a node that is drained",
      { nodes: [node("b"), node("c", { drained: true })] },
      "invalid_request",
    ],
    [
      "another driver",
      { nodes: [node("b"), node("c", { driver: "exec" })] },
      "snapshot_incompatible",
    ],
    [
      "another guest",
      { nodes: [node("b"), node("c", { guest_image_version: "g2" })] },
      "snapshot_incompatible",
    ],
    [
      "another machine",
      { nodes: [node("b"), node("c", { versions_extra: { machine: "microvm" } })] },
      "snapshot_incompatible",
    ],
    [
      "versions that nobody knows",
      { replicas: [replica("b", { agent_version: "" })] },
      "snapshot_incompatible",
    ],
  ] as const)("%s", (_, more, code) => {
    expect(rejection(more)).toMatchObject({ code });
  });

  it("a disk that accepts no data, or lacks space for the snapshot and its root filesystem", () => {
    const storage = { ...node("c").storage, mode: "reject", usage_pct: 90 } as const;
    expect(rejection({ nodes: [node("b"), node("c", { storage })] })).toMatchObject({
      code: "storage_not_writable",
      meta: { node_id: "c" },
    });
    const small = (free_bytes: number) => ({ ...node("c").storage, free_bytes });
    const nodes = (free: number) => [node("b"), node("c", { storage: small(free) })];
    expect(rejection({ nodes: nodes(1_499) })).toMatchObject({
      code: "disk_space_low",
      meta: { needed: 1_500, available: 1_499 },
    });
    expect(rejection({ nodes: nodes(1_500) })).toMatchObject({ targets: ["c"] });
    expect(rejection({ nodes: nodes(1_000), rootfsBytes: () => 0 })).toMatchObject({
      targets: ["c"],
    });
  });

  it("list each of several nodes with its reason", () => {
    const nodes = [node("b"), node("c", { driver: "exec" }), node("d", { healthy: false })];
    expect(rejection({ nodes }, ["c", "d"])).toMatchObject({
      code: "snapshot_incompatible",
      message: expect.stringMatching(/on node c: .*the node runs exec; node d is down/) as string,
      meta: { nodes: [{ node_id: "c" }, { node_id: "d", reason: "node d is down" }] },
    });
  });

  it("exclude nodes without published versions, which check for themselves", () => {
    const silent = node("c", { guest_image_version: "", agent_version: "" });
    expect(planDelivery(state({ nodes: [node("b"), silent] }), ["c"]).targets).toEqual(["c"]);
  });

  it("the snapshot's record counts more than the report of a node that has it", () => {
    const frozen = {
      generation: 1,
      template_id: "tpl-1",
      driver: "qemu",
      ...versions,
      guest_image_version: "g0",
      versions_extra: {},
      description: {},
      files: [],
    };
    expect(rejection({ snapshot: aSnapshot("snap-1", { frozen }) })).toMatchObject({
      code: "snapshot_incompatible",
      message: "the snapshot cannot resume on node c: it needs guest_image g0 instead of g1",
    });
  });
});

describe("a delivery in progress", () => {
  const job = aSnapshotJob({
    operation: "SNAPSHOT_DELIVER",
    job_id: "op-2",
    status: "RUNNING",
    sandbox_id: "",
    target_nodes: ["a", "b", "c", "d", "e"],
    skipped_nodes: [],
  });

  it("waits for nodes that are up and have not failed", () => {
    const failed = { status: "FAILED", phase: "FAILED", error_message: "no space" } as const;
    const replicas = [
      replica("a"),
      replica("b", { ...failed, last_job_id: "op-2" }),
      replica("c", { ...failed, last_job_id: "op-1" }),
    ];
    const nodes = new Map(["a", "b", "c", "d"].map((id) => [id, { healthy: id !== "d" }]));
    const progress = deliveryProgress(job, replicas, (id) => nodes.get(id));
    expect(progress.ready).toEqual(["a"]);
    expect(progress.waiting).toEqual(["c"]);
    expect(progress.failed.map(({ node_id }) => node_id)).toEqual(["b", "d", "e"]);
    expect(deliveryError(progress)).toMatchObject({
      code: "snapshot_not_delivered",
      message: expect.stringMatching(
        /b: no space; d: the node went down.*; e: the node is no longer a member/,
      ) as string,
    });
    expect(deliveryError({ ready: ["a"], failed: [], waiting: [] })).toBeUndefined();
  });

  it("waits for a node that was isolated while the node that carries it out was down", () => {
    const failed = { status: "FAILED", phase: "FAILED", last_job_id: "op-2" } as const;
    const replicas = [replica("a", { ...failed, error_code: "peer_unreachable" })];
    const only = { ...job, target_nodes: ["a"] };
    expect(deliveryProgress(only, replicas, () => ({ healthy: true }))).toMatchObject({
      failed: [],
      waiting: ["a"],
    });
    expect(deliveryProgress(only, replicas, () => ({ healthy: false })).waiting).toEqual([]);
  });

  it("prevents another delivery of the same snapshot, and nothing else", () => {
    const other = { ...job, job_id: "op-3", status: "PENDING" } as const;
    expect(() => assertNoOther([job], other)).toThrow("still used by operation op-2");
    expect(() => assertNoOther([job], { ...other, resource_id: "snap-2" })).not.toThrow();
    const rollback = { ...other, operation: "SNAPSHOT_ROLLBACK", sandbox_id: "sb-1" } as const;
    expect(() => assertNoOther([job], rollback)).not.toThrow();
    expect(() => assertNoOther([{ ...rollback, status: "RUNNING" }], job)).not.toThrow();
  });

  it("is only repeated by a request with the same nodes", () => {
    const requested = { ...job, asked_nodes: ["a", "b"] };
    expect(() => assertSameRequest(requested, { ...requested })).not.toThrow();
    for (const asked_nodes of [["a"], [], ["a", "b", "c"]]) {
      expect(() => assertSameRequest(requested, { ...requested, asked_nodes })).toThrow(
        "already used",
      );
    }
  });

  it("lists its nodes and the skipped ones", () => {
    const skipped_nodes = [{ node_id: "f", reason: "node f is down" }];
    expect(snapshotOperation({ ...job, skipped_nodes })).toMatchObject({
      operation: "DELIVER",
      nodes: ["a", "b", "c", "d", "e"],
      skipped: skipped_nodes,
    });
    expect(snapshotOperation(aSnapshotJob())).not.toHaveProperty("nodes");
  });

  it("is ended by other nodes if its own cannot", () => {
    const at = { isUp: false, leftMs: 1_000 };
    expect(abandonedDelivery(job, at)).toBeUndefined();
    expect(abandonedDelivery(job, { ...at, isUp: true, leftMs: 0 })).toBeUndefined();
    expect(abandonedDelivery(job, { ...at, leftMs: 0 })?.code).toBe("job_deadline_exceeded");
    const cancelled = { ...job, cancel_requested: true };
    expect(abandonedDelivery(cancelled, at)?.code).toBe("job_cancelled");
    expect(abandonedDelivery(cancelled, { ...at, isUp: true })).toBeUndefined();
    const ended = { ...job, status: "READY" } as const;
    expect(abandonedDelivery(ended, { ...at, leftMs: 0 })).toBeUndefined();
  });
});

describe("the status of a snapshot", () => {
  const failed = { status: "FAILED", phase: "FAILED", error_message: "no space" } as const;

  it("is READY as long as one node has it, whatever happens to other copies", () => {
    const under = replica("c", { status: "FAILED", phase: "DISTRIBUTING" });
    expect(snapshotStatus([replica("a"), under, replica("b", failed)])).toEqual({
      status: "READY",
      ready: 1,
      error: "",
    });
  });

  it("is FAILED with a reason if no node has it", () => {
    expect(snapshotStatus([replica("b", failed)])).toMatchObject({
      status: "FAILED",
      error: "no space",
    });
    expect(snapshotStatus([])).toMatchObject({ status: "FAILED", error: "no node has its files" });
  });
});
