import { describe, expect, test } from "vitest";
import {
  applyRedo,
  assertRedoable,
  attemptAt,
  giveUpRedo,
  isCounted,
  nextRedoGeneration,
  deriveRedoMode,
  redoTargets,
  chooseResumePhase,
  wantedGeneration,
  type JobPhase,
  type RedoRequest,
  type ReplicaStatus,
} from "../../../../src/domain/index.ts";
import { templateValue } from "../../../support/storage.ts";

const replica = (node: string, change: Partial<ReplicaStatus> = {}): ReplicaStatus => ({
  node_id: node,
  node_ip: "",
  status: "READY",
  phase: "READY",
  generation: 1,
  ...change,
});
const failed = (node: string, change: Partial<ReplicaStatus> = {}) =>
  replica(node, { status: "FAILED", phase: "FAILED", ...change });

describe("modes", () => {
  const modes: [RedoRequest, string][] = [
    [{}, "ALL"],
    [{ distribution_scope: ["a"] }, "NODES"],
    [{ failed_only: true }, "FAILED_ONLY"],
    [{ distribution_scope: ["a"], failed_only: true }, "FAILED_NODES"],
    [{ redo_mode: "FAILED_NODES", distribution_scope: ["a"] }, "FAILED_NODES"],
  ];
  test.each(modes)("%j is %s", (request, mode) => expect(deriveRedoMode(request)).toBe(mode));
  const wrong: RedoRequest[] = [
    { redo_mode: "NODES" },
    { redo_mode: "ALL", distribution_scope: ["a"] },
    { redo_mode: "ALL", failed_only: true },
  ];
  test.each(wrong)("%j does not go together", (request) => {
    expect(() => deriveRedoMode(request)).toThrow(
      expect.objectContaining({ code: "invalid_request" }),
    );
  });
});

describe("targets", () => {
  const replicas = [
    replica("a"),
    failed("b"),
    replica("c", { redo: { generation: 2, phase: "FAILED" } }),
    replica("d", { cleanup_required: true }),
  ];
  test("ALL and NODES select the given nodes, FAILED_* only failed ones", () => {
    const nodes = ["d", "c", "b", "a", "new"];
    expect(redoTargets("ALL", nodes, replicas)).toEqual(["a", "b", "c", "d", "new"]);
    expect(redoTargets("FAILED_ONLY", nodes, replicas)).toEqual(["b", "c", "d"]);
    expect(redoTargets("FAILED_NODES", ["a", "b"], replicas)).toEqual(["b"]);
  });
  test("failed_only without failed replicas fails with no_failed_template_replicas", () => {
    const none = () => redoTargets("FAILED_ONLY", ["a"], [replica("a")]);
    expect(none).toThrow(expect.objectContaining({ code: "no_failed_template_replicas" }));
  });
});

describe("the first phase", () => {
  test("a redo is refused with an explanation if the latest job failed in PULLING", () => {
    const latest = { operation: "CREATE", phase: "PULLING", job_id: "j" } as const;
    expect(() => assertRedoable(latest)).toThrow(/before the source image has been pulled/);
    expect(() => assertRedoable({ ...latest, phase: "UNPACKING" })).not.toThrow();
    expect(() => assertRedoable({ ...latest, operation: "REDO" })).not.toThrow();
  });
  test("a redo is allowed after a pull that was refused for its login", () => {
    const latest = { operation: "CREATE", phase: "PULLING", job_id: "j" } as const;
    expect(() => assertRedoable({ ...latest, error_code: "registry_unauthorized" })).not.toThrow();
    expect(() => assertRedoable({ ...latest, error_code: "image_not_found" })).toThrow();
  });
  test.each([
    ["PULLING", "BUILDING_EXT4"],
    ["BUILDING_EXT4", "BUILDING_EXT4"],
    ["GENERATING_JSON", "BUILDING_EXT4"],
    ["DISTRIBUTING", "DISTRIBUTING"],
    ["CREATING_TEMPLATE", "SNAPSHOTTING"],
    ["REGISTERING", "SNAPSHOTTING"],
    ["READY", "SNAPSHOTTING"],
  ] satisfies [JobPhase, JobPhase][])("latest phase %s resumes at %s", (phase, resume) => {
    expect(chooseResumePhase({ phase }, [failed("a", { last_error_phase: "SNAPSHOTTING" })])).toBe(
      resume,
    );
  });
  test("is DISTRIBUTING for a READY template whose replica failed there", () => {
    const lost = failed("b", { last_error_phase: "DISTRIBUTING" });
    const snapped = failed("a", { last_error_phase: "SNAPSHOTTING" });
    expect(chooseResumePhase({ phase: "READY" }, [snapped, lost])).toBe("DISTRIBUTING");
    const kept = replica("a", {
      redo: { generation: 2, phase: "FAILED", last_error_phase: "DISTRIBUTING" },
    });
    expect(chooseResumePhase({ phase: "READY" }, [kept])).toBe("DISTRIBUTING");
    expect(chooseResumePhase(undefined, [])).toBe("SNAPSHOTTING");
  });
});

describe("the record", () => {
  const template = { ...templateValue("tpl-1"), desired_nodes: ["a", "b"] };
  const plan = { jobId: "j2", mode: "NODES", targets: ["b", "c"], generation: 2 } as const;

  test("NODES requests a new generation from its nodes, and the present one from others", () => {
    const requested = applyRedo(template, plan, "now");
    expect(["a", "b", "c"].map((node) => wantedGeneration(requested, node))).toEqual([1, 2, 2]);
    expect(requested).toMatchObject({
      desired_nodes: ["a", "b", "c"],
      job_id: "j2",
      status: "READY",
    });
    expect(applyRedo(requested, plan, "now")).toEqual(requested);
    expect(nextRedoGeneration(requested, [])).toBe(3);
    // A node that failed with a generation does not retry the same one.
    const tried = { node_id: "b", node_ip: "", status: "FAILED", phase: "FAILED" } as const;
    expect(nextRedoGeneration(requested, [{ ...tried, generation: 5 }])).toBe(6);
    const redo = { generation: 7, phase: "FAILED", error_message: "" } as const;
    expect(nextRedoGeneration(requested, [{ ...tried, generation: 1, redo }])).toBe(8);
  });
  test("ALL includes nodes that are away, and replaces requests to single nodes", () => {
    const before = applyRedo(template, plan, "now");
    const requested = applyRedo(
      before,
      { ...plan, mode: "ALL", targets: ["a"], generation: 3 },
      "now",
    );
    expect(requested.generations).toBeUndefined();
    expect(["a", "b", "c"].map((node) => wantedGeneration(requested, node))).toEqual([3, 3, 3]);
  });
  test("a FAILED template is PENDING during the redo", () => {
    const requested = applyRedo({ ...template, status: "FAILED", last_error: "x" }, plan, "now");
    expect(requested).toMatchObject({ status: "PENDING", last_error: "" });
  });
  test("a failed redo requests from each node the generation that it still has", () => {
    const requested = applyRedo(template, plan, "now");
    const kept = giveUpRedo(requested, [replica("a"), replica("b"), failed("c")], 2);
    expect(["a", "b", "c"].map((node) => wantedGeneration(kept, node))).toEqual([1, 1, 2]);
    expect(giveUpRedo(template, [replica("a")], undefined)).toBe(template);
  });
  test("replicas in service count, whatever is being made next to them", () => {
    const requested = applyRedo(template, plan, "now");
    const old = replica("b", { redo: { generation: 2, phase: "SNAPSHOTTING" } });
    expect(isCounted(requested, old)).toBe(true);
    expect(attemptAt(old, 2)?.phase).toBe("SNAPSHOTTING");
    expect(attemptAt(old, 3)).toBeUndefined();
    expect(isCounted(requested, failed("b"))).toBe(false);
  });
});
