/** Pulls that wait for a registry's limit or for a slot, and what that does to their deadline. */
import { request } from "node:http";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { buildExecutable } from "../support/build.ts";
import { startCli } from "../support/cli-process.ts";
import { waitFor, type Job, type TestDaemon } from "../support/daemon.ts";
import { sendBlob } from "../support/fake-registry.ts";
import { scaled } from "../support/time-scale.ts";
import { startDaemon, startListRegistry } from "./setup/listed-images.ts";

const DEADLINE_MS = scaled(3_000);
const HASTY = ["--job-deadline", `${DEADLINE_MS}ms`, "--concurrent-builds", "1"];

async function start(daemon: TestDaemon, ...args: string[]) {
  const cli = startCli(await buildExecutable(), ["--data-dir", daemon.dataDir, ...args]);
  onTestFinished(() => void cli.child.kill("SIGKILL"));
  let stderr = "";
  cli.child.stderr.on("data", (text: string) => (stderr += text));
  return { ...cli, says: (text: string) => waitFor(text, () => stderr.includes(text)) };
}

const listJobs = async (daemon: TestDaemon) => (await daemon.items("/v1/jobs")) as Job[];
const isOverdue = (job: Job) => Date.now() > Date.parse(String(job["deadline_at"])) + 500;

it("no job times out in a queue that lasts longer than job_deadline", async () => {
  const [daemon, registry] = await Promise.all([startDaemon(...HASTY), startListRegistry(7)]);
  const { server, isLayer, images } = registry;
  server.misbehave = (_request, response, path) => {
    const layer = isLayer(path) ? server.blobs.get(path.replace(/.*\//, "")) : undefined;
    if (layer !== undefined) setTimeout(sendBlob, DEADLINE_MS / 4, layer, undefined, response);
    return layer !== undefined;
  };
  expect((await daemon.cli(["pull", ...images])).stderr).toContain("7 pulled");
  const late = (await listJobs(daemon)).filter(
    (job) => String(job["ended_at"]) > String(job["deadline_at"]),
  );
  expect(late.length).toBeGreaterThan(1);
});

it("jobs wait beyond their deadline for a limit, leave their slot to other registries, and can be cancelled", async () => {
  const daemon = await startDaemon(...HASTY);
  const [limited, free] = await Promise.all([startListRegistry(3), startListRegistry(2)]);
  const counts = limited.limit(limited.isLayer, "1");
  const began = performance.now();
  const pull = await start(daemon, "pull", "--parallel", "3", ...limited.images, ...free.images);
  await pull.says(`waiting for registry ${limited.server.host}, which limits requests`);
  for (const image of free.images) await pull.shows(image);
  const waiting = await waitFor("jobs that wait beyond their deadline", async () => {
    const jobs = (await listJobs(daemon)).filter((job) => job["registry_wait"] && isOverdue(job));
    return jobs.length > 0 && jobs;
  });
  // One request a second for all of them together.
  expect(counts.refused).toBeLessThan((performance.now() - began) / 1_000 + 2);
  const jobId = waiting[0]?.job_id ?? "";
  expect((await daemon.log(jobId)).join("\n")).toContain("which limits requests");
  expect((await daemon.cli(["doctor"])).stdout).toContain(`for registry ${limited.server.host}`);
  await daemon.request("POST", `/v1/jobs/${jobId}/cancel`, {});
  expect(await daemon.ended(jobId)).toMatchObject({ error_code: "job_cancelled" });
  limited.lift();
  const { code, stderr } = await pull.ended;
  expect([code, stderr]).toEqual([
    1,
    expect.stringContaining("4 pulled, 0 already present, 1 failed"),
  ]);
});

it("run, pull and docker pull say what they wait for during a limit of hours, and Ctrl-C ends the wait", async () => {
  const [daemon, registry] = await Promise.all([startDaemon(), startListRegistry(1)]);
  const [image = ""] = registry.images;
  const counts = registry.limit((path) => path.includes("/manifests/"), "21600");
  const notice = `waiting for registry ${registry.server.host}, which limits requests; next attempt at`;
  for (const command of ["pull", "run"]) {
    const cli = await start(daemon, command, image);
    await cli.says(notice);
    cli.child.kill("SIGINT");
    expect((await cli.ended).code).toBe(130);
  }
  const socketPath = join(daemon.dataDir, "docker.sock");
  await start(daemon, "docker-api", "--socket", socketPath);
  const path = `/images/create?fromImage=${image}`;
  const line = await waitFor(
    "docker-api",
    () =>
      new Promise<string | undefined>((resolve) => {
        const sent = request({ socketPath, path, method: "POST" }, (response) =>
          response.once("data", (bytes) => (resolve(String(bytes)), response.destroy())),
        );
        sent.on("error", () => resolve(undefined)).end();
      }),
  );
  expect(JSON.parse(line)).toEqual({ status: expect.stringContaining(notice) });
  // A caller who does not ask to be told of the wait is not kept for that long.
  expect(await daemon.request("POST", "/v1/images/inspect", { image })).toMatchObject({
    status: 502,
    body: { code: "registry_unavailable", reason: "rate_limited" },
  });
  expect(counts.refused).toBe(1);
});

it("a job's wait does not count for the node that continues it after the leader's death", async () => {
  const flags = (id: string) => [...HASTY, "--node-id", id];
  const nodes = await Promise.all(["a", "b", "c"].map((id) => startDaemon(...flags(id))));
  const [first = expect.unreachable(), ...others] = nodes;
  const { body } = await first.request("POST", "/v1/cluster/join-tokens", { uses: 2 });
  for (const node of others)
    await node.request("POST", "/v1/cluster/join", { token: body["token"] });
  await waitFor("three voters", async () => {
    const { quorum } = (await first.get("/v1/cluster")) as {
      quorum: { voters: string[]; changing: boolean };
    };
    return quorum.voters.length === 3 && !quorum.changing;
  });
  const registry = await startListRegistry(1);
  registry.limit(registry.isLayer, "1");
  const { body: made } = await first.request("POST", "/v1/images/template", {
    image: registry.images[0],
  });
  const jobId = String(made["job_id"]);
  const { worked_by: leaderId } = await waitFor("a wait beyond the deadline", async () => {
    const job = await first.job(jobId);
    return job["registry_wait"] !== undefined && isOverdue(job) && job;
  });
  const [leader] = nodes.splice(["a", "b", "c"].indexOf(String(leaderId)), 1);
  await leader?.kill();
  registry.lift();
  const job = await nodes[0]?.ended(jobId);
  expect(job).toMatchObject({ status: "READY", runs: 2 });
  expect(job?.["worked_by"]).not.toBe(leaderId);
});
