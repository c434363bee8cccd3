import { describe, expect, it } from "vitest";
import {
  assertMayRollback,
  assertNoOther,
  assertSameRequest,
  lineage,
  readyNodes,
  snapshotFilter,
  snapshotInfo,
  snapshotOperation,
  type NodeFact,
  type ReplicaStatus,
  type SnapshotFilter,
} from "../../../../src/domain/index.ts";
import { aSnapshot, aSnapshotJob } from "../../../support/fake-snapshots.ts";

describe("the filter of the list of snapshots", () => {
  const records = [
    aSnapshot("snap-a", { display_name: "Before" }),
    aSnapshot("snap-b", { origin_sandbox_id: "sb-2" }),
    aSnapshot("snap-c", { status: "DELETING" }),
    aSnapshot("tpl-d", { kind: "template" }),
  ];

  it.each<[SnapshotFilter, string[]]>([
    [{}, ["snap-a", "snap-b"]],
    [{ snapshot_id: "SNAP-A" }, ["snap-a"]],
    [{ sandbox_id: "sb-2" }, ["snap-b"]],
    [{ name: "before" }, ["snap-a"]],
    [{ status: "ready", name: "" }, ["snap-a", "snap-b"]],
    [{ snapshot_id: "snap-c" }, []],
    [{ status: "deleting" }, ["snap-c"]],
  ])("%j passes %j", (filter, passed) => {
    const found = records.filter(snapshotFilter(filter));
    expect(found.map((one) => one.template_id)).toEqual(passed);
  });

  it("lists the possible statuses when it gets another", () => {
    expect(() => snapshotFilter({ status: "RUNNING" })).toThrow(
      'status "RUNNING" is unknown: give one of PENDING, CREATING, READY, PARTIALLY_READY',
    );
  });
});

describe("a snapshot's view", () => {
  it("contains the request only on demand", () => {
    const refs = { count: 2, sandboxes: ["sb-7", "sb-8"] };
    expect(snapshotInfo(aSnapshot("snap-a"), [], refs)).toMatchObject({
      snapshot_id: "snap-a",
      origin_sandbox_id: "sb-1",
      parent_id: "tpl-1",
      runtime_ref_count: 2,
      runtime_ref_sandboxes: ["sb-7", "sb-8"],
    });
    expect(snapshotInfo(aSnapshot("snap-a"), [], refs)).not.toHaveProperty("create_request");
    const whole = snapshotInfo(aSnapshot("snap-a"), [], refs, { includeRequest: true });
    expect(whole.create_request).toEqual({ template_id: "snap-a" });
  });

  it("a template's job is not a snapshot operation", () => {
    expect(snapshotOperation(aSnapshotJob({ operation: "CREATE" }))).toBeUndefined();
    expect(snapshotOperation(aSnapshotJob({ operation: "SNAPSHOT_ROLLBACK" }))).toMatchObject({
      operation_id: "op-1",
      operation: "ROLLBACK",
      status: "READY",
      retry_of_job_id: "",
    });
  });
});

describe("requests with the same id", () => {
  const wanted = aSnapshotJob({ status: "PENDING", resource_id: "snap-new" });

  it("are equal if only the snapshot's generated id differs", () => {
    expect(() => assertSameRequest(aSnapshotJob(), wanted)).not.toThrow();
  });

  it.each([
    ["another sandbox", { sandbox_id: "sb-2" }],
    ["another name", { display_name: "other" }],
    ["another operation", { operation: "SNAPSHOT_DELETE" as const }],
  ])("are refused for %s", (_, change) => {
    expect(() => assertSameRequest(aSnapshotJob(change), wanted)).toThrow(
      expect.objectContaining({
        code: "request_id_conflict",
        meta: { operation_id: "op-1", operation: aSnapshotJob(change).operation },
      }),
    );
  });

  it("are refused for a rollback to another snapshot", () => {
    const rollback = { operation: "SNAPSHOT_ROLLBACK" } as const;
    const earlier = aSnapshotJob(rollback);
    expect(() => assertSameRequest(earlier, aSnapshotJob(rollback))).not.toThrow();
    expect(() =>
      assertSameRequest(earlier, aSnapshotJob({ ...rollback, resource_id: "snap-2" })),
    ).toThrow("already used");
  });
});

describe("an operation on a snapshot", () => {
  const wanted = aSnapshotJob({ job_id: "op-2", resource_id: "snap-2" });
  const active = { status: "RUNNING" } as const;

  it.each([
    ["the sandbox", aSnapshotJob(active), true],
    ["the snapshot", aSnapshotJob({ ...active, sandbox_id: "sb-9", resource_id: "snap-2" }), true],
    ["neither", aSnapshotJob({ ...active, sandbox_id: "sb-9" }), false],
    ["the sandbox, but has ended", aSnapshotJob(), false],
    ["the sandbox, but is this one", aSnapshotJob({ ...active, job_id: "op-2" }), false],
    ["the sandbox, but makes a template", aSnapshotJob({ ...active, operation: "REDO" }), false],
  ])("is refused while another one uses %s", (_, job, isRefused) => {
    const attempt = () => assertNoOther([job], wanted);
    if (isRefused) expect(attempt).toThrow("still used by operation op-1");
    else expect(attempt).not.toThrow();
  });
});

describe("a rollback", () => {
  const sandbox = { sandbox_id: "sb-1", node_id: "node-a" };
  const here: ReplicaStatus = { node_id: "node-a", node_ip: "", status: "READY", phase: "READY" };
  const attempt = (more: Parameters<typeof aSnapshot>[1], replicas = [here]) =>
    assertMayRollback(aSnapshot("snap-1", more), sandbox, replicas);

  it("is allowed to a READY snapshot of the same sandbox on its node", () => {
    expect(attempt({}).template_id).toBe("snap-1");
  });

  it.each([
    ["a template", { kind: "template" as const }, "snapshot_not_found"],
    ["one that is being deleted", { status: "DELETING" as const }, "snapshot_deleting"],
    ["one that is being made", { status: "CREATING" as const }, "wrong_status"],
    ["one of another sandbox", { origin_sandbox_id: "sb-2" }, "snapshot_foreign"],
  ])("is refused to %s", (_, more, code) => {
    expect(() => attempt(more)).toThrow(expect.objectContaining({ code }));
  });

  it("is refused without a READY replica on the sandbox's node", () => {
    const code = "template_has_no_ready_replica";
    expect(() => attempt({}, [])).toThrow(expect.objectContaining({ code }));
    expect(() => attempt({}, [{ ...here, node_id: "node-b" }])).toThrow(
      expect.objectContaining({ code }),
    );
    expect(() => attempt({}, [{ ...here, status: "FAILED" }])).toThrow(
      expect.objectContaining({ code }),
    );
  });
});

describe("nodes on which a snapshot can start", () => {
  const node = (node_id: string, healthy = true) => ({ node_id, healthy }) as NodeFact;
  const replica = (node_id: string): ReplicaStatus => ({
    node_id,
    node_ip: "",
    status: "READY",
    phase: "READY",
  });
  const attempt = (nodes: readonly NodeFact[]) =>
    readyNodes({
      template: aSnapshot("snap-1"),
      replicas: [replica("b"), replica("a")],
      nodes: new Map(nodes.map((one) => [one.node_id, one])),
      selfId: "a",
    });

  it("are up and hold it; otherwise it is an error", () => {
    expect(attempt([node("a"), node("b"), node("c")])).toEqual(["a", "b"]);
    expect(attempt([node("a", false), node("b")])).toEqual(["b"]);
    expect(() => attempt([node("c")])).toThrow("no ready replica");
  });
});

describe("the tree of snapshots", () => {
  const at = (day: number) => ({ created_at: `2026-01-0${day}T00:00:00.000Z` });
  const records = [
    aSnapshot("snap-b", { parent_id: "tpl-1", ...at(3) }),
    aSnapshot("snap-a", { parent_id: "tpl-1", ...at(2) }),
    aSnapshot("snap-c", { parent_id: "snap-a", ...at(4) }),
    aSnapshot("tpl-1", { kind: "template", parent_id: "", ...at(1) }),
    aSnapshot("tpl-2", { kind: "template", parent_id: "" }),
    aSnapshot("snap-d", { parent_id: "tpl-gone" }),
  ];
  const shape = (id?: string) => lineage(records, id).map((one) => [one.depth, one.id, one.kind]);

  it("lists parents before children, the oldest child first", () => {
    expect(shape("snap-c")).toEqual([
      [0, "tpl-1", "template"],
      [1, "snap-a", "snapshot"],
      [2, "snap-c", "snapshot"],
      [1, "snap-b", "snapshot"],
    ]);
  });

  it("shows deleted parents, and templates without snapshots only on request", () => {
    const ids = shape().map(([, id]) => id);
    expect(ids).toEqual(["tpl-1", "snap-a", "snap-c", "snap-b", "tpl-gone", "snap-d"]);
    expect(shape("snap-d")[0]).toEqual([0, "tpl-gone", "gone"]);
    expect(shape("tpl-2")).toEqual([[0, "tpl-2", "template"]]);
  });

  it("ends if records name each other as parents", () => {
    const circle = [
      aSnapshot("snap-x", { parent_id: "snap-y" }),
      aSnapshot("snap-y", { parent_id: "snap-x" }),
    ];
    expect(lineage(circle, "snap-x").length).toBeLessThanOrEqual(2);
  });
});
