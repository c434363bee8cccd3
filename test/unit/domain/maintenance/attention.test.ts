/** Tests which failures need an operator, and that each entry says what to do. */
import { describe, expect, test } from "vitest";
import {
  clusterAttention,
  compatAttention,
  failedBuilds,
  phaseOrdinal,
  reachedPercent,
  reachTexts,
  storageAttention,
  warningAttention,
  type Build,
  type TemplateInfo,
} from "../../../../src/domain/index.ts";
import { aCluster, aJob, aNode, aReplica, aTemplate } from "../../../support/fake-http-service.ts";

const at = (minute: number): string => `2026-01-02T03:${String(minute).padStart(2, "0")}:00.000Z`;
const build = (id: string, minute: number, change: Partial<TemplateInfo> = {}): Build => {
  const one = aTemplate({
    template_id: id,
    created_at: at(minute),
    updated_at: at(minute),
    job_id: `job-${id}`,
    ...(change.status === "FAILED" ? { replicas: [], desired_nodes: [] } : {}),
    ...change,
  });
  return { ...one, view: () => one };
};
const failed = { status: "FAILED", last_error: "no such image" } as const;
const none = () => undefined;
const ids = (found: ReturnType<typeof failedBuilds>) => ({
  attention: found.attention.map(({ subject }) => subject),
  settled: found.settled.map(({ subject }) => subject),
});

describe("failed builds", () => {
  test("are settled by a later build of the same name, but not by an earlier or another one", () => {
    const builds = [
      build("web-2", 9),
      build("web-1", 8, failed),
      build("api-2", 7, { ...failed, display_name: "api" }),
      build("api-1", 6, { display_name: "api" }),
      build("db", 5, { ...failed, display_name: "db" }),
    ];
    const found = failedBuilds(builds, none);
    expect(ids(found)).toEqual({ attention: ["api-2", "db"], settled: ["web-1"] });
    expect(found.attention[1]).toMatchObject({ name: "db", why: "no such image" });
    expect(found.settled[0]?.next).toBe("made good by a later build, web-2");
  });
  test("without a name are settled by a later build of the same image", () => {
    const nameless = { display_name: "", image_info: "busybox:1" };
    const builds = [
      build("named", 9, { display_name: "box", image_info: "busybox:1@sha256:aa" }),
      build("old", 8, { ...failed, ...nameless }),
      build("other", 7, { ...failed, ...nameless, image_info: "busybox:2" }),
    ];
    expect(ids(failedBuilds(builds, none))).toEqual({ attention: ["other"], settled: ["old"] });
  });
  test("in a row need somebody only once; a running build replaces them all", () => {
    const two = [build("b", 2, failed), build("a", 1, failed)];
    expect(ids(failedBuilds(two, none))).toEqual({ attention: ["b"], settled: ["a"] });
    const running = [build("c", 3, { status: "PENDING" }), ...two];
    expect(ids(failedBuilds(running, none))).toEqual({ attention: [], settled: ["b", "a"] });
  });
  test.each([
    ["PENDING", "SNAPSHOTTING", true],
    ["FAILED", "FAILED", undefined],
  ] as const)(
    "raise an alarm only after a failure: a new node's replica is %s",
    (status, phase, isPassing) => {
      const replicas = [aReplica(), aReplica({ node_id: "node-b", status, phase })];
      const partly = { status: "PARTIALLY_READY", replicas, desired_nodes: ["node-a", "node-b"] };
      const { attention } = failedBuilds([build("a", 1, partly)], none);
      expect(attention.map((one) => one.isPassing)).toEqual([isPassing]);
    },
  );
  test("that somebody cancelled need nobody", () => {
    const findJob = () => aJob({ status: "FAILED", error_code: "job_cancelled" });
    expect(ids(failedBuilds([build("a", 1, failed)], findJob))).toEqual({
      attention: [],
      settled: [],
    });
  });
  test("name the command that fits: another request, a redo, or only the nodes that failed", () => {
    const next = (one: Build, code: string) =>
      failedBuilds([one], () => aJob({ status: "FAILED", error_code: code })).attention[0]?.next;
    expect(next(build("a", 1, failed), "image_not_found")).toMatch(/^check the image's name/);
    expect(next(build("a", 1, failed), "disk_space_low")).toContain("`templatecenter tpl redo a`");
    const replicas = [aReplica(), aReplica({ node_id: "node-b", status: "FAILED" })];
    const partly = { status: "PARTIALLY_READY", replicas, desired_nodes: ["node-a", "node-b"] };
    expect(next(build("a", 1, partly), "")).toContain("tpl redo a --failed-only");
    const snapshot = { ...failed, kind: "snapshot", origin_sandbox_id: "sb-1" } as const;
    expect(next(build("s", 1, snapshot), "")).toContain("`templatecenter snapshot delete s`");
  });
});

describe("other problems", () => {
  test("stale snapshots are not counted as templates, and cannot be rebuilt", () => {
    const rest = { stale_replicas: 2, affected_nodes: 1, missing_replicas: 0, unknown_replicas: 0 };
    const found = compatAttention(
      { stale_templates: 1, stale_snapshots: 1, ...rest },
      { state: "off" },
    );
    expect(found.map(({ subject }) => subject)).toEqual([
      "1 template is stale",
      "1 snapshot is stale",
    ]);
    expect(found[0]?.next).toContain("tpl redo");
    expect(found[1]?.next).not.toContain("redo");
  });
  test("a disk that is full and one that is broken need different things", () => {
    const storage = aNode().storage;
    const next = (change: Partial<typeof storage>) =>
      storageAttention(aNode({ storage: { ...storage, ...change } }))[0]?.next;
    expect(next({})).toBeUndefined();
    expect(next({ mode: "unknown" })).toBeUndefined();
    expect(next({ mode: "reject" })).toContain("delete unused templates");
    const none = { count: 0, bytes: 0 };
    const held_by = {
      paused_sandboxes: { count: 9, bytes: 800 },
      stopped_sandboxes: none,
      volumes: { count: 1, bytes: 5 },
    };
    const advice = next({ mode: "reject", total_bytes: 1_000, free_bytes: 100, held_by });
    expect(advice).toContain(
      "delete paused sandboxes (`templatecenter sandbox list --status PAUSED`);",
    );
    expect(advice).not.toContain("templates");
    expect(next({ mode: "unknown", last_error: "EIO", write_error: "EIO" })).toContain("dmesg");
  });
  test("problems between members are listed with their advice", () => {
    const found = [...clusterAttention(aCluster()), ...warningAttention(aCluster())];
    expect(found.map(({ why }) => why)).toContain("the clocks are 3600 s apart");
    expect(found.every(({ next }) => next !== "")).toBe(true);
  });
});

test("a job that pulls again keeps its place among the phases", () => {
  const phases = (["PULLING", "UNPACKING", "PULLING"] as const).map((phase) => ({ phase }));
  expect(phaseOrdinal({ operation: "BUILD", phase: "PULLING", phases })).toBe(2);
});

test("a failed job stands where it stopped, although its record says 100", () => {
  const ended = { status: "FAILED", progress: 100 } as const;
  expect(reachedPercent(aJob({ ...ended, phase: "PULLING" }))).toBe(5);
  expect(reachedPercent(aJob({ ...ended, phase: "SNAPSHOTTING" }))).toBe(85);
  expect(reachedPercent(aJob({ ...ended, phase: "PULLING", phases: [] }))).toBe(0);
  expect(reachedPercent(aJob({ status: "READY", phase: "READY", progress: 100 }))).toBe(100);
});

test("a node says which ports others must reach, or that none of them can", () => {
  const [open = "", swarm] = reachTexts([
    ...["/ip4/127.0.0.1/tcp/9001", "/ip4/10.0.0.1/tcp/9001", "/ip6/fd00::1/tcp/9001"],
  ]);
  expect(open).toContain("TCP 10.0.0.1:9001, [fd00::1]:9001:");
  expect(swarm).toContain("TCP 9011");
  expect(reachTexts(["/ip4/127.0.0.1/tcp/7331"])[0]).toContain("other hosts cannot");
  expect(reachTexts([])).toEqual([]);
});
