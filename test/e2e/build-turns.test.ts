/** Projects take turns in the queue of builds of a real daemon. */
import { expect, it, onTestFinished } from "vitest";
import { waitFor, type Row } from "../support/daemon.ts";
import { openSite } from "../support/recovery.ts";

it("runs a project's build before another's backlog, and cancels a waiting build", async () => {
  const site = await openSite();
  onTestFinished(() => site.remove());
  const node = await site.start("a", ["--concurrent-builds", "1"]);
  const cli = async (...args: string[]) => {
    const { code, stdout, stderr } = await node.cli(args);
    expect(code, stderr).toBe(0);
    return stdout.trim();
  };
  const [acme, globex] = await Promise.all(
    ["acme", "globex"].map(async (name) => {
      await cli("project", "create", name, "--allow-address", site.registry.host);
      const token = await cli("token", "create", "--project", name, "--role", "write");
      return async (method: string, path: string, body?: Row) => {
        const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
        const options = { method, headers, ...(body && { body: JSON.stringify(body) }) };
        const response = await node.fetch(node.url, path, options);
        expect(response.ok).toBe(true);
        return (await response.json()) as Row;
      };
    }),
  );
  let size = 16;
  const submit = async (call: typeof acme) => {
    const request = {
      source_image_ref: `${site.registry.host}/image:demo`,
      writable_layer_size: `${size++}Mi`,
    };
    const { job_id } = await call!("POST", "/v1/templates/from-image", request);
    const path = `/v1/jobs/${String(job_id)}`;
    const ended = async () => {
      await waitFor("the job's end", async () => Boolean((await call!("GET", path))["ended_at"]));
      return call!("GET", path);
    };
    return { ended, cancel: () => call!("POST", `${path}/cancel`, {}) };
  };

  site.registry.delayMs = 600_000;
  const running = await submit(acme);
  await waitFor("the first pull", () => site.registry.blobRequests > 0);
  const [second, third, theirs] = [await submit(acme), await submit(acme), await submit(globex)];
  await third.cancel();
  expect(await third.ended()).toMatchObject({ error_code: "job_cancelled" });

  site.registry.delayMs = 0;
  await running.cancel();
  const jobs = [await theirs.ended(), await second.ended()];
  expect(jobs).toMatchObject([{ status: "READY" }, { status: "READY" }]);
  const [theirEnd = 0, ownEnd = 0] = jobs.map((job) => Date.parse(String(job["ended_at"])));
  expect(theirEnd).toBeLessThan(ownEnd);
});
