/** Three daemons, and jobs whose leader is killed while it works. */
import { randomBytes } from "node:crypto";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "vitest";
import { assembleOciLayout } from "../../scripts/lib/oci-layout.mjs";
import { TestCluster } from "./cluster.ts";
import { isActive, waitFor, type Job } from "./daemon.ts";
import { gatedDriver } from "./exec-driver.ts";

const workerIndex = (job: Job): number => Number(String(job["worked_by"]).replace("node-", ""));

export class TakeoverCluster {
  readonly cluster: TestCluster;
  readonly #dir: string;
  /** While this file exists, snapshots wait. */
  readonly #gate: string;
  #images = 0;

  private constructor(cluster: TestCluster, dir: string, gate: string) {
    this.cluster = cluster;
    this.#dir = dir;
    this.#gate = gate;
  }

  static async make(): Promise<TakeoverCluster> {
    const dir = await mkdtemp(join(tmpdir(), "tc-takeover-"));
    const gate = join(dir, "gate");
    const driver = ["--driver", "exec", "--exec-driver", await gatedDriver(dir, gate)];
    const cluster = await TestCluster.make(3, ["--session-term", "3", ...driver]);
    await cluster.until(0, "three voters", (state) => state.quorum.voters.length === 3);
    return new TakeoverCluster(cluster, dir, gate);
  }

  async remove(): Promise<void> {
    await this.cluster.remove();
    await rm(this.#dir, { recursive: true, force: true });
  }

  /** Submits a job for an image that no node has built yet; the build takes about a second. */
  async submit(index: number): Promise<Job> {
    const name = `image-${++this.#images}`;
    const content = randomBytes(24_000_000);
    const file = { path: "data", type: "file" as const, content };
    await assembleOciLayout(join(this.#dir, name), { layers: [{ entries: [file] }], tag: "demo" });
    return this.cluster.node(index).submit({
      source_image_ref: `oci:${join(this.#dir, name)}:demo`,
      writable_layer_size: "64Mi",
    });
  }

  /** Waits until the job's leader has entered `phase`, or until the job has ended. */
  reaches(job: Job, phase: string): Promise<Job> {
    return waitFor(`the leader to reach ${phase}`, async () => {
      for (const node of this.cluster.nodes) {
        const found = await node.job(job.job_id).catch(() => undefined);
        if (found === undefined || found["worked_by"] === undefined) continue;
        const phases = found["phases"] as { phase: string }[];
        if (!isActive(found) || phases.some((entered) => entered.phase === phase)) return found;
      }
      return undefined;
    });
  }

  /**
   * Kills the leader of a job in that phase.
   * @returns true when another node took over and ended the job
   */
  async isTakenIn(phase: string): Promise<boolean> {
    // A short phase may end between being seen and the kill; then try again with another job.
    let taken = false;
    for (let turn = 0; turn < 8 && !taken; turn++) taken = await this.#killLeaderIn(phase);
    return taken;
  }

  /** Returns false if the leader had left the phase, or ended the job, before it was killed. */
  async #killLeaderIn(phase: string): Promise<boolean> {
    if (phase === "SNAPSHOTTING") await writeFile(this.#gate, "");
    const job = await this.submit(0);
    const found = await this.reaches(job, phase);
    const leader = workerIndex(found);
    await this.cluster.node(leader).kill();
    const witness = (leader + 1) % 3;
    // No node takes over before the killed leader's session has expired, so this is the job as it
    // was left.
    const left = await this.cluster.node(witness).job(job.job_id);
    await rm(this.#gate, { force: true });
    const ended = await this.cluster.node(witness).ended(job.job_id);
    expect(ended, ended.error_message).toMatchObject({ status: "READY" });
    await this.cluster.node(leader).start();
    await this.cluster.inSync();
    await waitFor("the killed node to hold the template too", async () => {
      const replicas = await this.cluster
        .node(witness)
        .items(`/v1/templates/${job.template_id}/replicas`);
      return replicas.filter((replica) => replica["status"] === "READY").length === 3;
    });
    return left.phase === phase && ended["worked_by"] !== found["worked_by"];
  }
}
