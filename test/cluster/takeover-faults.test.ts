/** Another node finishes a job after its leader was killed early, stopped or cut off. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { TakeoverCluster, workerIndex } from "../support/takeover.ts";

let takeover: TakeoverCluster;
beforeAll(async () => {
  takeover = await TakeoverCluster.make();
});
afterAll(() => takeover.remove());

const PHASES = ["PULLING", "UNPACKING", "BUILDING_EXT4", "DISTRIBUTING"] as const;

describe("a job that loses its leader", () => {
  it.each(PHASES)("is ended by another when the leader is killed in %s", async (phase) => {
    expect(await takeover.isTakenIn(phase)).toBe(true);
  });

  it("is finished by another node when the leader is stopped, and not repeated when it resumes", async () => {
    const { cluster } = takeover;
    const job = await takeover.submit(1);
    const found = await takeover.reaches(job, "UNPACKING");
    const leader = workerIndex(found);
    cluster.node(leader).signal("SIGSTOP");
    const witness = (leader + 1) % 3;
    const ended = await cluster.node(witness).ended(job.job_id);
    expect(ended, ended.error_message).toMatchObject({ status: "READY" });
    const { epoch, updated_at } = ended;
    cluster.node(leader).signal("SIGCONT");
    await cluster.inSync();
    const after = await cluster.node(leader).job(job.job_id);
    expect(after).toMatchObject({ status: "READY", epoch, updated_at });
  });

  it("is finished by another node when the leader is cut off, which then finds it ended", async () => {
    const { cluster } = takeover;
    const job = await takeover.submit(2);
    const found = await takeover.reaches(job, "UNPACKING");
    const leader = workerIndex(found);
    const others = [0, 1, 2].filter((index) => index !== leader);
    cluster.cut([leader], others);
    const [witness = 0] = others;
    const ended = await cluster.node(witness).ended(job.job_id);
    expect(ended, ended.error_message).toMatchObject({ status: "READY" });
    cluster.heal([leader], others);
    await cluster.inSync();
    expect(await cluster.node(leader).job(job.job_id)).toMatchObject({ status: "READY" });
  });
});
