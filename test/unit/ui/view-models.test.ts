import { describe, expect, test } from "vitest";
import * as format from "../../../src/ui/frame/format.ts";
import { status } from "../../../src/ui/frame/status.ts";
import { createSubmissions } from "../../../src/ui/routes/submissions.ts";
import { commandLines } from "../../../src/ui/models/command-lines.ts";
import { jobSentence, phaseSteps, progressText } from "../../../src/ui/models/jobs.ts";
import { replicaViews, templateSentence } from "../../../src/ui/models/replicas.ts";
import { aJob, aReplica, aTemplate } from "../../support/fake-http-service.ts";

const START = Date.parse("2026-01-02T03:04:05.000Z");
const HEALTHY = new Set(["node-a", "node-b"]);
const at = (seconds: number): string => new Date(START + seconds * 1_000).toISOString();

describe("numbers and times", () => {
  test("sizes, rates and durations are short and have a unit", () => {
    expect(format.formatSize(1_395_864_371)).toBe("1.3 GiB");
    expect(format.formatRate(41_400_000)).toBe("41 MB/s");
    expect(format.formatRate(0)).toBe("");
    const spans = [16, 420, 12_000, 184_000, 7_500_000].map(format.formatDuration);
    expect(spans).toEqual(["16 ms", "0.4 s", "12 s", "3 min 04 s", "2 h 05 min"]);
  });
  test("times are relative to now, also in the future", () => {
    const text = [-2_600_000, 1, 12, 200, 7_300, 90_000, 200_000].map((seconds) =>
      format.relativeTime(START + seconds * 1_000, START),
    );
    expect(text).toEqual([
      "in 30 days",
      "just now",
      "12 s ago",
      "3 min ago",
      "2 h ago",
      "1 day ago",
      "2 days ago",
    ]);
  });
  test("a command line is quoted when a shell requires it", () => {
    expect(commandLines.create("a b'c", "1Gi")).toBe(
      `templatecenter tpl create-from-image --image 'a b'"'"'c' --writable-layer-size 1Gi`,
    );
  });
});

describe("jobs", () => {
  test("progress shows percent, layer, speed and the time left", () => {
    const job = aJob({
      progress: 62.4,
      pull_total_layers: 8,
      pull_completed_layers: 4,
      pull_total_bytes: 1_000_000_000,
      pull_downloaded_bytes: 180_000_000,
      pull_speed_bps: 41_000_000,
    });
    expect(progressText(job)).toBe("62 % · layer 5 of 8 · 41 MB/s · about 20 s left");
  });
  test("a commit begins with its first step", () => {
    const phases = [{ phase: "SNAPSHOTTING" as const, started_at: at(0) }];
    const job = aJob({ operation: "COMMIT", phase: "SNAPSHOTTING", phases });
    expect(phaseSteps(job, START)[0]).toMatchObject({ word: "Saving the sandbox", state: "now" });
    expect(jobSentence(job, START)).toContain("(1 of 9)");
  });
  test("each phase is done, running or waiting, with its time", () => {
    const job = aJob({
      phases: [
        { phase: "PULLING", started_at: at(0), ended_at: at(3) },
        { phase: "UNPACKING", started_at: at(3) },
      ],
    });
    const steps = phaseSteps(job, START + 4_000);
    expect(steps.slice(0, 3)).toEqual([
      { phase: "PULLING", word: "Pulling", state: "done", duration: "3.0 s", share: 75 },
      {
        phase: "UNPACKING",
        word: "Unpacking",
        state: "now",
        duration: "1.0 s",
        share: 25,
        since: at(3),
      },
      { phase: "BUILDING_EXT4", word: "Building ext4", state: "waiting", duration: "", share: 0 },
    ]);
    expect(steps).toHaveLength(9);
  });
  test("a failed job names the phase, the time and the reason", () => {
    const job = aJob({ status: "FAILED", error_message: "no space left.", ended_at: at(12) });
    expect(jobSentence(job, 0)).toBe("Failed at unpacking after 12 s: no space left.");
    const cancelled = { ...job, error_code: "job_cancelled" };
    expect(jobSentence(cancelled, 0)).toBe("Cancelled at unpacking after 12 s.");
    expect(phaseSteps(job, 0)[1]?.state).toBe("failed");
  });
});

describe("templates", () => {
  const partial = aTemplate({
    status: "PARTIALLY_READY",
    desired_nodes: ["node-a", "node-b"],
    replicas: [
      aReplica(),
      aReplica({
        node_id: "node-b",
        status: "FAILED",
        phase: "FAILED",
        last_error_phase: "SNAPSHOTTING",
        error_message: "disk full",
      }),
    ],
  });
  test("a partially ready template says which node failed, where and why", () => {
    expect(templateSentence(partial, undefined, HEALTHY, 0)).toBe(
      "Partially ready: 1 of 2 nodes. node-b failed at snapshotting: disk full.",
    );
  });
  test("goal and actual status differ when a node still has an unwanted replica", () => {
    const views = replicaViews(aTemplate({ desired_nodes: ["node-b"] }), HEALTHY);
    expect(views.map(({ nodeId, goal, actual }) => [nodeId, goal, actual.word])).toEqual([
      ["node-b", "Ready", "Pending"],
      ["node-a", "Absent", "Ready"],
    ]);
  });
  test("replicas that are stale, or whose node is dead, do not count as ready", () => {
    const template = aTemplate({
      desired_nodes: ["node-a", "node-b", "node-c"],
      replicas: [
        aReplica(),
        aReplica({ node_id: "node-b", compat_status: "STALE" }),
        aReplica({ node_id: "node-c" }),
      ],
    });
    expect(templateSentence(template, undefined, HEALTHY, 0)).toMatch(
      /^Ready on 1 of 3 nodes.* Stale on node-b,.* Not available on unhealthy nodes: node-c\.$/,
    );
    const states = replicaViews(template, HEALTHY).map(({ actual }) => actual.word);
    expect(states).toEqual(["Ready", "Stale", "Unhealthy"]);
  });
});

describe("texts from unknown values", () => {
  test("an unknown status is shown, with the shape for unknown ones", () => {
    expect(status("BRAND_NEW")).toEqual({ word: "Brand new", shape: "unknown", tone: "idle" });
    expect(status("").word).toBe("Unknown");
  });
});

describe("repeated submissions", () => {
  test("one key acts once, even in parallel, and a failed request can be repeated", async () => {
    const submissions = createSubmissions();
    let runs = 0;
    const run = async () => `result ${++runs}`;
    const both = await Promise.all([submissions.once("k", run), submissions.once("k", run)]);
    expect(both).toEqual(["result 1", "result 1"]);
    await expect(submissions.once("f", () => Promise.reject(new Error("no")))).rejects.toThrow();
    expect(await submissions.once("f", run)).toBe("result 2");
    expect(await submissions.once("l", run)).toBe("result 3");
    expect(await submissions.once("k", run)).toBe("result 1");
  });
});

test("the summary of an on-demand template names its holders", () => {
  const template = aTemplate({ status: "READY", on_demand: true, desired_nodes: ["a", "b"] });
  expect(templateSentence(template, undefined, HEALTHY, START)).toMatch(
    /^Ready on demand.*: a, b;/,
  );
});
