/** Garbage collection in a cluster of three daemons, one of which is down for a while. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import type { TestCluster } from "../support/cluster.ts";
import { waitFor, type Job, type Row } from "../support/daemon.ts";
import { TemplateCluster } from "../support/template-cluster.ts";

const ALL = [0, 1, 2];
let own: TemplateCluster;
let cluster: TestCluster;

beforeAll(async () => {
  own = await TemplateCluster.make(["--artifact-grace", "1s"]);
  ({ cluster } = own);
  await own.makeImage("other");
});
afterAll(() => own.remove());

describe("garbage collection", () => {
  beforeAll(() => own.makeImage("shared"));

  const build = async (): Promise<Job> => {
    const job = await own.build(0, "shared");
    await own.waitForArtifacts(ALL, 1);
    return job;
  };
  const remove = async (job: Job) => {
    const response = await cluster.node(1).request("DELETE", `/v1/templates/${job.template_id}`);
    expect(response.status, JSON.stringify(response.body)).toBeLessThan(300);
  };

  it("keeps a shared artifact until the last template is deleted, then removes its files and its record", async () => {
    const [first, second] = [await build(), await build()];
    expect(second.artifact_id).toBe(first.artifact_id);
    await cluster.inSync();
    await remove(first);
    await waitFor("the first to go", async () => {
      const { status } = await cluster
        .node(2)
        .request("GET", `/v1/templates/${first.template_id}/replicas`);
      return status === 404;
    });
    expect(await own.artifactStatus(0, second)).toBe("READY");
    for (const index of ALL) {
      expect(await cluster.node(index).names("artifacts/sha256")).toHaveLength(1);
    }
    await remove(second);
    await own.waitForArtifacts(ALL, 0);
    await own.forgets(second);
  });
});

it("a node that was down removes its copy when it returns, and the record stays until then", async () => {
  const job = await own.build(0, "other");
  await own.waitForArtifacts(ALL, 1);
  await cluster.inSync();
  await cluster.node(2).kill();
  await waitFor(
    "the template to be deleted",
    async () =>
      (await cluster.node(1).request("DELETE", `/v1/templates/${job.template_id}`)).status < 300,
    60_000,
  );
  await own.waitForArtifacts([0, 1], 0);
  expect(await own.artifactStatus(0, job)).toBe("CLEANUP_PENDING");
  const why = await waitFor("only one copy to be left", async () => {
    const response = await cluster.node(1).get(`/v1/artifacts/${String(job.artifact_id)}/why`);
    return (response["nodes"] as Row[]).length === 1 ? response : undefined;
  });
  expect(why).toMatchObject({
    why: "waiting for node-2 to remove its copy",
    references: [],
    nodes: [{ node_id: "node-2", holding: "complete", replicas: [job.template_id] }],
  });
  expect(await cluster.node(2).names("artifacts/sha256")).toHaveLength(1);
  await cluster.node(2).start();
  await own.waitForArtifacts([2], 0);
  await own.forgets(job);
});
