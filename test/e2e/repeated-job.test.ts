/** Further jobs for the image of a template: they share its files, or fail at their probe. */
import { beforeAll, expect, it } from "vitest";
import { waitFor, type Job, type Row } from "../support/daemon.ts";
import { leftovers } from "../support/leftovers.ts";
import { daemon, request, useRegistryNode } from "./setup/registry-node.ts";

let first: Job;

useRegistryNode();

beforeAll(async () => {
  first = await daemon.ended((await daemon.submit(request({ display_name: "one" }))).job_id);
  expect(first).toMatchObject({ status: "READY" });
});

/** Nothing is built again for the same spec, or for one with other ports. */
async function shareAndDelete(): Promise<void> {
  const made = async (more?: Row) => daemon.ended((await daemon.submit(request(more))).job_id);
  const [same, shared] = await Promise.all([made(), made({ exposed_ports: [8080, 9090] })]);
  expect(same).toMatchObject({ status: "READY", artifact_id: first.artifact_id });
  expect(shared.status).toBe("READY");
  expect(shared.artifact_id).not.toBe(first.artifact_id);
  for (const { job_id } of [same, shared]) {
    const phases = (await daemon.job(job_id))["phases"] as Row[];
    expect(phases.map((phase) => phase["phase"])).not.toContain("BUILDING_EXT4");
  }
  expect(await daemon.names("artifacts/sha256")).toHaveLength(1);
  // The bytes stay until the last template that uses them is deleted.
  for (const [job, left] of [
    [same, 1],
    [first, 1],
    [shared, 0],
  ] as const) {
    const { status } = await daemon.request("DELETE", `/v1/templates/${job.template_id}`);
    expect(status).toBe(200);
    expect(await daemon.names("artifacts/sha256")).toHaveLength(left);
    expect((await daemon.request("GET", `/v1/jobs/${job.job_id}`)).status).toBe(404);
    expect((await daemon.request("GET", `/v1/templates/${job.template_id}`)).status).toBe(404);
  }
  expect(await daemon.items("/v1/artifacts")).toEqual([]);
  await waitFor("replicas to go", async () => (await daemon.names("templates")).length === 0);
  expect(await leftovers(daemon)).toEqual([]);
}

/** A job fails with the guest's console output if its probe is never answered. */
async function failAtProbe(): Promise<void> {
  const overrides = {
    resources: { cpu: "1000m", mem: "128Mi" },
    probe: {
      port: 8080,
      path: "/nothing",
      timeout_ms: 500,
      period_ms: 200,
      failure_threshold: 5,
    },
  };
  const submitted = await daemon.submit(request({ container_overrides: overrides }));
  const job = await daemon.ended(submitted.job_id);
  expect(job).toMatchObject({ status: "FAILED", phase: "SNAPSHOTTING" });
  expect(job.error_message).toMatch(/did not respond to GET :8080\/nothing/);
  const [replica] = await daemon.items(`/v1/templates/${job.template_id}/replicas`);
  const phase = { status: "FAILED", phase: "FAILED", last_error_phase: "SNAPSHOTTING" };
  expect(replica).toMatchObject(phase);
  const log = await daemon.log(job.job_id);
  expect(log.some((line) => line.startsWith("console: "))).toBe(true);
  expect(await daemon.names("artifacts/sha256")).toEqual([]);
  expect(await leftovers(daemon)).toEqual([]);
}

it("further jobs share an image's files, and leave none when they are deleted or fail", async () => {
  await shareAndDelete();
  await failAtProbe();
});
