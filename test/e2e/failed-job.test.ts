import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { assembleOciLayout, makeTar } from "../../scripts/lib/oci-layout.mjs";
import { TestDaemon, waitFor } from "../support/daemon.ts";
import { leftovers } from "../support/leftovers.ts";
import {
  demo,
  dir,
  locked,
  request,
  slow,
  useFailingRegistries,
} from "./setup/failing-registries.ts";

let daemon: TestDaemon;

async function nothingIsLeft(): Promise<void> {
  expect(await daemon.names("artifacts/sha256")).toEqual([]);
  expect(await leftovers(daemon)).toEqual([]);
}

useFailingRegistries();

beforeAll(async () => {
  const broken = { path: "usr/b", type: "link" as const, target: "nowhere" };
  const tar = await makeTar([broken]);
  await assembleOciLayout(join(dir, "broken"), { layers: [{ tar }], tag: "demo" });
  daemon = await TestDaemon.make("rootfs");
  await daemon.start();
});
afterAll(() => daemon.remove());

describe("a job that must fail", () => {
  it("ends with job_cancelled when cancelled during the pull, and leaves nothing", async () => {
    slow.bytesPerSecond = 50_000;
    const before = slow.blobRequests;
    const { job_id } = await daemon.submit(request(demo()));
    await waitFor("bytes to come", () => slow.blobRequests > before + 1);
    const { status } = await daemon.request("POST", `/v1/jobs/${job_id}/cancel`);
    expect(status).toBe(202);
    const job = await daemon.ended(job_id);
    expect(job).toMatchObject({ status: "FAILED", error_code: "job_cancelled", progress: 100 });
    await nothingIsLeft();
    const again = await daemon.request("POST", `/v1/jobs/${job_id}/cancel`);
    expect(again).toMatchObject({ status: 409, body: { code: "job_not_active", status: 409 } });
    slow.bytesPerSecond = Infinity;
  });

  it.for([
    { what: "a folder without an image", reference: "oci:/nowhere:demo", code: "image_not_found" },
    { what: "an unknown tag", reference: "SLOW/demo:other", code: "image_not_found" },
    { what: "a broken image", reference: "oci:DIR/broken:demo", code: "image_refused" },
    {
      what: "a login that is needed",
      reference: "LOCKED/demo:demo",
      code: "registry_unauthorized",
    },
    {
      what: "a wrong password",
      reference: "LOCKED/demo:demo",
      login: { registry_username: "user", registry_password: "wrong" },
      code: "registry_unauthorized",
    },
  ])("ends with $code for $what, and leaves nothing", async ({ reference, login, code }) => {
    const full = reference
      .replace("SLOW", slow.host)
      .replace("LOCKED", locked.host)
      .replace("DIR", dir);
    const { job_id } = await daemon.submit(request(full, login));
    const job = await daemon.ended(job_id);
    expect(job).toMatchObject({ status: "FAILED", error_code: code });
    expect(job.error_message).not.toBe("");
    await nothingIsLeft();
  });

  it("is refused at once for an invalid reference", async () => {
    const response = await daemon.request(
      "POST",
      "/v1/templates/from-image",
      request("http://UPPER//"),
    );
    expect(response).toMatchObject({ status: 400, body: { code: "invalid_image_reference" } });
    const nothing = await daemon.request("POST", "/v1/templates/from-image", {});
    expect(nothing).toMatchObject({ status: 400, body: { code: "invalid_request" } });
    expect(JSON.stringify(nothing.body["errors"])).toContain("/source_image_ref");
  });

  it("succeeds with the right password, which is stored nowhere", async () => {
    const login = { registry_username: "user", registry_password: "right" };
    const { job_id } = await daemon.submit(request(`${locked.host}/demo:demo`, login));
    const job = await daemon.ended(job_id);
    expect(job).toMatchObject({ status: "READY" });
    expect(JSON.stringify(job)).not.toContain("right");
    expect(daemon.output).not.toContain("right");
    await daemon.request("DELETE", `/v1/templates/${job.template_id}`);
    await nothingIsLeft();
  });

  it("shares one build with concurrent jobs of the same spec", async () => {
    const before = slow.blobRequests;
    slow.delayMs = 300;
    const jobs = await Promise.all([1, 2, 3, 4].map(() => daemon.submit(request(demo()))));
    const ended = await Promise.all(jobs.map(({ job_id }) => daemon.ended(job_id)));
    slow.delayMs = 0;
    expect(ended.map((job) => job.status)).toEqual(["READY", "READY", "READY", "READY"]);
    expect(new Set(ended.map((job) => job.artifact_id)).size).toBe(1);
    const logs = await Promise.all(ended.map(({ job_id }) => daemon.log(job_id)));
    const built = logs.filter((lines) => lines.some((line) => / built: /.test(line)));
    expect(built).toHaveLength(1);
    // At most four configurations and one layer are read.
    expect(slow.blobRequests - before).toBeLessThanOrEqual(5);
    for (const job of ended) await daemon.request("DELETE", `/v1/templates/${job.template_id}`);
    await nothingIsLeft();
  });
});
