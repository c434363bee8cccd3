/** A cluster of daemons that build images, with helpers for templates, sandboxes and snapshots. */
import { randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "vitest";
import { assembleOciLayout } from "../../scripts/lib/oci-layout.mjs";
import { TestCluster } from "./cluster.ts";
import { waitFor, type ApiResponse, type Job, type Row, type TestDaemon } from "./daemon.ts";

export class TemplateCluster {
  readonly cluster: TestCluster;
  readonly dir: string;

  private constructor(cluster: TestCluster, dir: string) {
    this.cluster = cluster;
    this.dir = dir;
  }

  static async make(flags: readonly string[] = [], count = 3): Promise<TemplateCluster> {
    const dir = await mkdtemp(join(tmpdir(), "tc-cluster-"));
    const cluster = await TestCluster.make(count, ["--session-term", "3", ...flags]);
    return new TemplateCluster(cluster, dir);
  }

  async remove(): Promise<void> {
    await this.cluster.remove();
    await rm(this.dir, { recursive: true, force: true });
  }

  node(index: number): TestDaemon {
    return this.cluster.node(index);
  }

  async makeImage(name: string, bytes = 100_000): Promise<void> {
    const file = { path: "data", type: "file" as const, content: randomBytes(bytes) };
    await assembleOciLayout(join(this.dir, name), { layers: [{ entries: [file] }], tag: "demo" });
  }

  /** Removes an image, so that no node can build from it any more. */
  removeImage(name: string): Promise<void> {
    return rm(join(this.dir, name), { recursive: true, force: true });
  }

  /** The request for a template of that image. */
  request(image: string, more: Row = {}): Row {
    const source_image_ref = `oci:${join(this.dir, image)}:demo`;
    return { source_image_ref, writable_layer_size: "64Mi", ...more };
  }

  /** Builds a template and returns its ended job. */
  async build(index: number, image: string, more: Row = {}): Promise<Job> {
    const { job_id } = await this.node(index).submit(this.request(image, more));
    const job = await this.node(index).ended(job_id);
    expect(job, job.error_message).toMatchObject({ status: "READY" });
    return job;
  }

  /** Starts a sandbox on that node, and on no other. */
  start(index: number, template_id: string, sandbox_id: string): Promise<ApiResponse> {
    return this.node(index).request("POST", "/v1/sandboxes", {
      template_id,
      sandbox_id,
      node: "self",
    });
  }

  stop(index: number, sandboxId: string): Promise<ApiResponse> {
    return this.node(index).request("DELETE", `/v1/sandboxes/${sandboxId}`);
  }

  /** @returns the id of a new snapshot of the sandbox; every node knows it by then */
  async freeze(sandboxId: string): Promise<string> {
    const made = await this.node(1).request("POST", `/v1/sandboxes/${sandboxId}/snapshots`, {});
    expect(made).toMatchObject({ status: 201, body: { status: "READY" } });
    await this.cluster.inSync();
    return String(made.body["snapshot_id"]);
  }

  deliver(index: number, snapshotId: string, body: Row): Promise<ApiResponse> {
    return this.node(index).request("POST", `/v1/snapshots/${snapshotId}/nodes`, body);
  }

  /** Starts the job that makes a template from a sandbox. */
  async commit(index: number, body: Row): Promise<Job> {
    const response = await this.node(index).request("POST", "/v1/templates/commit", body);
    expect(response.status, JSON.stringify(response.body)).toBe(202);
    return response.body as Job;
  }

  redo(index: number, templateId: string, body: Row = {}): Promise<ApiResponse> {
    return this.node(index).request("POST", `/v1/templates/${templateId}/redo`, body);
  }

  /** Redoes the template and returns the ended job. */
  async redone(index: number, templateId: string, body: Row = {}): Promise<Job> {
    const { status, body: job } = await this.redo(index, templateId, body);
    expect(status, JSON.stringify(job)).toBe(202);
    return this.node(index).ended(String(job["job_id"]));
  }

  /** Returns the runtime refs of a template or snapshot that the node finds in the cluster. */
  refs(templateId: string, index: number): Promise<Row> {
    return this.node(index).get(`/v1/snapshots/${templateId}/runtime-refs`);
  }

  /**
   * Lists the sandboxes that run on the template on any node, as seen by node `index`:
   * `sb-1@node-1`.
   */
  async findUsers(templateId: string, index: number): Promise<string[]> {
    const { items } = await this.refs(templateId, index);
    return (items as Row[]).map((ref) => `${String(ref["sandbox_id"])}@${String(ref["node_id"])}`);
  }

  /** Lists the nodes that hold a READY replica, as seen by node `index`. */
  async holders(index: number, templateId: string): Promise<string[]> {
    const template = await this.node(index).get(`/v1/templates/${templateId}`);
    return (template["replicas"] as Row[])
      .filter((replica) => replica["status"] === "READY")
      .map((replica) => String(replica["node_id"]))
      .sort();
  }

  /** Waits until node `index` sees a READY replica on each of `nodes`. */
  async heldBy(index: number, templateId: string, nodes: readonly number[]): Promise<void> {
    await waitFor(
      `${templateId} to be on ${nodes.join(", ")}`,
      async () => {
        const found = await this.holders(index, templateId).catch((): string[] => []);
        return nodes.every((node) => found.includes(TestCluster.nodeId(node)));
      },
      60_000,
    );
  }

  replicas(templateId: string): Promise<Row[]> {
    return this.node(0).items(`/v1/templates/${templateId}/replicas`);
  }

  async generations(templateId: string): Promise<number[]> {
    const replicas = await this.replicas(templateId);
    return replicas.map((one) => Number(one["generation"]));
  }

  /** Waits until each of these nodes has `count` artifacts on its disk. */
  async waitForArtifacts(indexes: readonly number[], count: number): Promise<void> {
    await waitFor(
      `${count} artifacts on the disks of ${indexes.join(", ")}`,
      async () => {
        const held = await Promise.all(
          indexes.map((index) => this.node(index).names("artifacts/sha256")),
        );
        return held.every((names) => names.length === count);
      },
      60_000,
    );
  }

  /** Returns the status of the job's artifact as seen by the node, or "gone". */
  async artifactStatus(index: number, job: Job): Promise<string> {
    const path = `/v1/artifacts/${String(job.artifact_id)}`;
    const { status, body } = await this.node(index).request("GET", path);
    return status === 404 ? "gone" : String(body["status"]);
  }

  /** Waits until no node has the record of the job's artifact any more. */
  async forgets(job: Job): Promise<void> {
    for (const index of this.cluster.nodes.keys()) {
      await waitFor("the record to go", async () => {
        return (await this.artifactStatus(index, job)) === "gone";
      });
    }
  }
}
