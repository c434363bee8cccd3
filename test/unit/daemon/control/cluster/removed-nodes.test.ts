/** Tests operations on the sandboxes of a node that is removed from the cluster meanwhile. */
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { pendingJob } from "../../../../../src/daemon/control/jobs/job-record.ts";
import { createRecords } from "../../../../../src/daemon/control/records/records.ts";
import { startRemovedNodes } from "../../../../../src/daemon/control/cluster/removed-nodes.ts";
import {
  AppError,
  CLUSTER,
  type ArtifactRecord,
  type JobRecord,
  type NodeFact,
  type TemplateRecord,
} from "../../../../../src/domain/index.ts";
import { realClock } from "../../../../support/real-clock.ts";
import { loneRegisters, openMemoryCatalog } from "../../../../support/snapshot-node.ts";
import { recordedLog, templateValue, waitFor } from "../../../../support/storage.ts";
import { createQueues } from "../../../../support/work.ts";

type Catalog = Awaited<ReturnType<typeof openMemoryCatalog>>;
let catalog: Catalog;
let members: string[];
let released: string[];
let fails: Error[];
let worker: ReturnType<typeof startRemovedNodes>;
let reported: () => void;

beforeEach(async () => {
  catalog = await openMemoryCatalog();
  members = ["a", "gone"];
  released = [];
  fails = [];
  const records = createRecords(catalog, loneRegisters(catalog) as never);
  worker = startRemovedNodes({
    catalog,
    records,
    nodes: {
      self: "a",
      all: () => members.map((node_id) => ({ node_id, healthy: true }) as NodeFact),
      wasRemoved: (id) => id === "gone" && !members.includes(id),
      onChange: (listener) => {
        reported = () => listener("gone");
        return () => undefined;
      },
    },
    clock: realClock,
    queues: createQueues({ ...realClock, after: (_ms, call) => realClock.after(1, call) }),
    log: recordedLog(),
    release: (id) => {
      const failed = fails.pop();
      if (failed !== undefined) return Promise.reject(failed);
      released.push(id);
      return records.update("artifact", id, () => null).then(() => undefined);
    },
  });
});

afterEach(() => worker.stop());

const job = (id: string) => catalog.get(CLUSTER, "job", id)?.value;
const template = (id: string) => catalog.get(CLUSTER, "template", id)?.value;
async function put(id: string, change: Partial<JobRecord>): Promise<void> {
  const resource_id = `of-${id}`;
  const about: Parameters<typeof pendingJob>[1] = {
    job_id: id,
    template_id: resource_id,
    resource_id,
    request_id: id,
    resource_type: "snapshot",
    operation: "SNAPSHOT_CREATE",
    phase: "SNAPSHOTTING",
    status: "RUNNING",
    instance_type: "cubebox",
    sandbox_id: "sb-1",
    node_id: "gone",
  };
  const value = { ...pendingJob({ node: "a", nowMs: 0, limitMs: 60_000 }, about), ...change };
  await catalog.merge([{ owner: CLUSTER, kind: "job", id, version: 1, value }]);
}
const putTemplate = (id: string, jobId: string) =>
  catalog.merge([
    {
      owner: CLUSTER,
      kind: "template",
      id,
      version: 1,
      value: { ...templateValue(id), status: "CREATING", kind: "snapshot", job_id: jobId },
    },
  ]);
const artifact = (artifact_id: string): ArtifactRecord => ({
  artifact_id,
  template_spec_fingerprint: "",
  build_key: artifact_id,
  status: "READY",
  source_image_ref: "",
  source_image_digest: "",
  digest: "",
  ext4_size_bytes: 0,
  data_bytes: 0,
  entries: 0,
  writable_layer_size: "",
  last_error: "",
  gc_deadline: 0,
  cube_egress_ca_baked: false,
  cube_egress_ca_fingerprint: "",
  download_token: "",
  cube_egress_ca_targets_written: 0,
  created_at: "",
  updated_at: "",
});
const removal = () => {
  members = ["a"];
  reported();
};
const reason = "gone, which had to carry it out, was removed from the cluster";
const failed = { status: "FAILED", error_code: "job_interrupted", error_message: reason };

describe("when a node is removed", () => {
  it("its unfinished snapshot is FAILED, with the reason on job and template", async () => {
    await put("s", {});
    await putTemplate("of-s", "s");
    removal();
    await waitFor(() => job("s")?.status === "FAILED");
    expect(job("s")).toMatchObject(failed);
    expect(template("of-s")).toMatchObject({ status: "FAILED", last_error: reason });
  });

  it("its commit is FAILED and its files are released, after a retry if necessary", async () => {
    const about = { operation: "COMMIT", resource_type: "template" } as const;
    await put("c", { ...about, phase: "BUILDING_EXT4", artifact_id: "rfs", artifact_ids: ["m"] });
    await putTemplate("of-c", "c");
    for (const id of ["rfs", "m"]) {
      await catalog.merge([
        { owner: CLUSTER, kind: "artifact", id, version: 1, value: artifact(id) },
      ]);
    }
    fails.push(new AppError("no_quorum"));
    removal();
    await waitFor(() => job("c")?.status === "FAILED");
    expect(job("c")).toMatchObject(failed);
    expect(template("of-c")).toBeUndefined();
    expect(released).toEqual(["rfs", "m"]);
  });

  it("its delivery is FAILED, and files that no record names are released", async () => {
    await put("d", { operation: "SNAPSHOT_DELIVER", artifact_ids: ["told", "untold"] });
    await putTemplate("of-d", "d");
    const reported = template("of-d") as TemplateRecord;
    const frozen = {
      generation: 0,
      template_id: "tpl-1",
      driver: "qemu",
      description: {},
      guest_image_version: "",
      agent_version: "",
      kernel_version: "",
      versions_extra: {},
      files: [{ name: "memory", artifact_id: "told" }],
    };
    const value = { ...reported, status: "READY", frozen } as const;
    await catalog.merge([{ owner: CLUSTER, kind: "template", id: "of-d", version: 2, value }]);
    for (const id of ["told", "untold"]) {
      await catalog.merge([
        { owner: CLUSTER, kind: "artifact", id, version: 1, value: artifact(id) },
      ]);
    }
    removal();
    await waitFor(() => job("d")?.status === "FAILED");
    expect(job("d")).toMatchObject(failed);
    expect(template("of-d")?.status).toBe("READY");
    expect(released).toEqual(["untold"]);
  });

  it("its rollbacks and its waiting jobs are FAILED, while other jobs continue", async () => {
    await put("r", { operation: "SNAPSHOT_ROLLBACK", phase: "ROLLBACK_DRIVING" });
    await put("waiting", { status: "PENDING" });
    await put("here", { node_id: "a" });
    // The template's leader has already taken over this job.
    const handedOver = { phase: "DISTRIBUTING", artifact_status: "READY" } as const;
    await put("led", { operation: "COMMIT", resource_type: "template", ...handedOver });
    removal();
    await waitFor(() => ["r", "waiting"].every((id) => job(id)?.status === "FAILED"));
    expect(["here", "led"].map((id) => job(id)?.status)).toEqual(["RUNNING", "RUNNING"]);
  });

  it("jobs that arrive later are also ended, each by the first node in order", async () => {
    removal();
    await put("late", {});
    await waitFor(() => job("late")?.status === "FAILED");
    // With these names, another node is the first in order for some of the jobs.
    members = ["a", "b", "c", "d", "e"];
    for (const number of Array.from({ length: 20 }, (_, index) => index))
      await put(`j${number}`, {});
    const open = () => [...catalog.list("job")].filter(({ value }) => value?.status !== "FAILED");
    await waitFor(() => open().length < 20);
    members = ["a"];
    reported();
    await waitFor(() => open().length === 0);
  });
});
