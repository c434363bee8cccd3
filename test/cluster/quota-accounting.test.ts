/** What counts against a quota: copies, pauses, concurrent builds, and a node that is down. */
import { join } from "node:path";
import { expect, test } from "vitest";
import type { UsageReport } from "../../src/domain/index.ts";
import { refusedBy } from "../support/customers.ts";
import { waitFor, type Row } from "../support/daemon.ts";
import { ALL, useQuotaCluster } from "./quota-cluster.ts";

const { nodes, dir, admin, image, makeImage, customer } = useQuotaCluster();

const usage = async (at: number, project: string) =>
  (await admin(at, "GET", `/v1/usage?since=1d&project=${project}`)).body as UsageReport;

test("copies and resumes count like starts, and a paused sandbox frees its share", async () => {
  const { run, start, limit, call } = await customer("copies", { max_cpus: 4 });
  const first = await run(0, { auto_resume: true });
  expect(await first.send("fork", { count: 2 })).toMatchObject(
    refusedBy("max_cpus", { used: 2, requested: 4 }),
  );
  const second = await run(1);
  expect((await first.send("pause")).status).toBe(200);
  const third = await run(2);
  expect(await first.send("resume")).toMatchObject(refusedBy("max_cpus"));
  expect(await first.send("processes", { command: ["true"] })).toMatchObject(refusedBy("max_cpus"));
  expect(
    (await call(1, "POST", `/e2b/sandboxes/${first.id}/connect`, { timeout: 60 })).status,
  ).toBe(429);
  await third.remove();
  expect((await first.send("resume")).status).toBe(201);

  await limit({ max_cpus: null, max_starts_per_minute: 5 });
  await second.remove();
  await run(1);
  const refusal = refusedBy("max_starts_per_minute", {
    used: 5,
    retry_after_s: expect.any(Number),
  });
  expect(await start(2)).toMatchObject(refusal);
});

test("no timeout, pause or copy takes a sandbox beyond its lifetime", async () => {
  const { run, start, limit } = await customer("brief", { max_lifetime_s: 3_600 });
  expect(await start(0, { timeout_s: 3_601 })).toMatchObject(refusedBy("max_lifetime_s"));
  const [plain, pausing] = [await run(0), await run(1, { on_timeout: "pause" })];
  const { end_at } = await plain.info();
  for (const timeout_s of [3_601, null]) {
    expect(await plain.send("timeout", { timeout_s }, "PUT")).toMatchObject(
      refusedBy("max_lifetime_s"),
    );
  }
  expect(await plain.send("fork", { timeout_s: 3_601 })).toMatchObject(refusedBy("max_lifetime_s"));
  expect((await plain.send("timeout", { timeout_s: 3_600 }, "PUT")).body).toMatchObject({ end_at });
  await plain.send("resume", { timeout_s: 9_000 });
  expect(await plain.info()).toMatchObject({ end_at });

  await limit({ max_lifetime_s: 1 });
  const ended = (limit: string) => ({
    status: "DELETED",
    end: { reason: "timed_out", detail: `by ${limit} of project brief` },
  });
  await expect.poll(plain.info).toMatchObject(ended("max_lifetime_s"));
  await expect.poll(pausing.info).toMatchObject({ status: "PAUSED" });
  expect(await pausing.send("resume")).toMatchObject(refusedBy("max_lifetime_s"));
  await limit({ max_paused_s: 1 });
  await expect.poll(pausing.info).toMatchObject(ended("max_paused_s"));
});

test("templates that are built at once stay within the disk limit, and so do commits", async () => {
  const { call, run, status, limit } = await customer("builder", {
    image_paths: [dir],
    max_memory_mib: 512,
    max_disk_bytes: 2_800_000,
  });
  const ended = (job: Row) =>
    waitFor("the job's end", async () => {
      const { body } = await call(0, "GET", `/v1/jobs/${String(job["job_id"])}`);
      return ["READY", "FAILED"].includes(String(body["status"])) && body;
    });
  const build = async (at: number, name = `image-${at}`) => {
    const source_image_ref = `oci:${join(dir, name)}:demo`;
    return ended(
      (await call(at, "POST", "/v1/templates/from-image", image({ source_image_ref }))).body,
    );
  };
  for (const at of ALL) await makeImage(`image-${at}`);
  const large = image({ container_overrides: { resources: { mem: "1Gi" } } });
  expect(await call(0, "POST", "/v1/templates/from-image", large)).toMatchObject(
    refusedBy("max_memory_mib"),
  );
  const jobs = await Promise.all(ALL.map((at) => build(at)));
  const [failed, ...others] = jobs.filter((job) => job["status"] !== "READY");
  expect([failed, others]).toMatchObject([
    { error_code: "quota_exceeded", error_message: expect.stringContaining("max_disk_bytes") },
    [],
  ]);
  const { disk } = await status();
  expect(disk.templates).toBe(2_000_000);
  // The same root filesystem counts once.
  expect(await build(0, `image-${jobs.findIndex((job) => job !== failed)}`)).toMatchObject({
    status: "READY",
  });
  expect((await status()).disk).toEqual(disk);
  const redo = await call(1, "POST", `/v1/templates/${String(failed!["template_id"])}/redo`, {});
  expect(await ended(redo.body)).toMatchObject({ error_code: "quota_exceeded" });

  const sandbox = await run(0);
  const commit = async () =>
    ended((await call(1, "POST", "/v1/templates/commit", { sandbox_id: sandbox.id })).body);
  expect(await commit()).toMatchObject({ error_code: "quota_exceeded" });
  await limit({ max_disk_bytes: 1 });
  expect(await call(2, "POST", "/v1/templates/from-image", image())).toMatchObject(
    refusedBy("max_disk_bytes"),
  );
  expect(await call(2, "POST", "/v1/sandboxes", { template_id: "web" })).toMatchObject(
    refusedBy("max_disk_bytes"),
  );
  await limit({ max_disk_bytes: null });
  expect(await commit()).toMatchObject({ status: "READY" });
});

test("the sandboxes and the usage of a node that is down still count", async () => {
  const { run, start } = await customer("down", { max_sandboxes: 2 });
  const began = performance.now();
  const [gone] = [await run(2), await run(2)];
  await gone.remove();
  await run(2);
  const seconds = async () => (await usage(0, "down")).items[0]?.sandbox_seconds ?? 0;
  await expect.poll(seconds).toBeGreaterThan(2);
  const [before, killedAt] = [await seconds(), performance.now()];
  await nodes[2]!.kill();
  const refused = await start(0);
  expect(refused).toMatchObject(refusedBy("max_sandboxes", { used: 2 }));
  expect(refused.body["detail"]).toContain("c, which did not respond");
  expect((await usage(0, "down")).unanswered).toMatchObject([{ node_id: "c" }]);

  await nodes[2]!.start();
  const downS = (performance.now() - killedAt) / 1_000;
  await expect.poll(seconds).toBeGreaterThan(before + 2 * downS);
  expect(await seconds()).toBeLessThan((2 * (performance.now() - began)) / 1_000);
});
