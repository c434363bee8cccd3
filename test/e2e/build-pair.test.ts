/** Builds in a cluster: files come from the node that has received them. */
import { createHash } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { GuestPair } from "../support/guest-pair.ts";
import { makeTar } from "../support/oci-image.ts";

let dir: string;
let pair: GuestPair;
beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-build-pair-"));
  pair = await GuestPair.make();
});
afterAll(async () => {
  await pair.remove();
  await rm(dir, { recursive: true, force: true });
});

/** Uploads a file that holds its own name, and returns the step that copies it. */
async function upload(name: string, to: TestDaemon, other: TestDaemon): Promise<Row> {
  const archive = await makeTar([{ path: name, type: "file", mode: 0o644, content: name }]);
  const hash = createHash("sha256").update(archive).digest("hex");
  const path = `/v1/uploads/${hash}`;
  expect(await other.request("GET", path)).toMatchObject({ status: 404 });
  expect((await to.fetch(to.url, path, { method: "PUT", body: archive })).status).toBe(201);
  expect(await other.request("GET", path)).toMatchObject({ status: 200 });
  return { type: "copy", upload: hash, sources: [name], to: "/www/" };
}

it("a build finds an upload at the other node, and both nodes get the template", async () => {
  const { reference: image } = await assembleDemoImage(join(dir, "image"));
  const [here, there] = [pair.node(0), pair.node(1)];
  // Either node may lead the build, so each lacks one upload.
  const steps = [await upload("a.txt", there, here), await upload("b.txt", here, there)];
  const { body } = await here.request("POST", "/v1/templates/build", {
    stages: [{ image, steps }],
    display_name: "far",
    exposed_ports: [8080],
    cpu: "1",
    memory: "128Mi",
    writable_layer_size: "64Mi",
  });
  const job = await here.ended(String(body["job_id"]));
  expect(job).toMatchObject({ status: "READY", ready_node_count: 2 });
  const started = await there.request("POST", "/v1/sandboxes", { template_id: "far" });
  expect(started).toMatchObject({ status: 201 });
  const ports = started.body["ports"] as Record<string, Row>;
  const { host, port } = ports["8080"] ?? {};
  for (const name of ["a.txt", "b.txt"]) {
    const page = await there.fetch(`http://${String(host)}:${String(port)}`, `/${name}`);
    expect(await page.text()).toBe(name);
  }
});

it("builds of the same steps succeed at the same time", async () => {
  const node = pair.node(0);
  const { reference: image } = await assembleDemoImage(join(dir, "equal"));
  const steps = [await upload("equal.txt", node, pair.node(1))];
  const request = { stages: [{ image, steps }], memory: "128Mi", writable_layer_size: "64Mi" };
  // Of three builds, one node leads at least two.
  const builds = ["one", "two", "three"].map(async (display_name) => {
    const { body } = await node.request("POST", "/v1/templates/build", {
      ...request,
      display_name,
    });
    return node.ended(String(body["job_id"]));
  });
  for (const job of await Promise.all(builds)) expect(job).toMatchObject({ status: "READY" });
});

it("changed builds use the cached steps, whichever node gets the request", async () => {
  const { reference: image } = await assembleDemoImage(join(dir, "edited"));
  const toStep = (command: string) => ({ type: "run", words: ["sh", "-c", command] });
  // By chance, the three later builds would all reach the first build's node once in eight runs.
  for (let version = 0; version < 4; version++) {
    const node = pair.node(version % 2);
    const { body } = await node.request("POST", "/v1/templates/build", {
      stages: [{ image, steps: [toStep("echo slow >/first"), toStep(`echo ${version} >/last`)] }],
      as_image: true,
      memory: "128Mi",
      writable_layer_size: "64Mi",
    });
    const jobId = String(body["job_id"]);
    expect(await node.ended(jobId), JSON.stringify(body)).toMatchObject({ status: "READY" });
    if (version === 0) continue;
    await expect
      .poll(async () => JSON.stringify(await node.request("GET", `/v1/jobs/${jobId}/log`)))
      .toContain("step 1 and all before it are known from an earlier build");
  }
});

it("an upload of E2B's clients reaches the node that gave its address", async () => {
  const [here, there] = [pair.node(0), pair.node(1)];
  const files = `/e2b/templates/tpl-1/files/${"a".repeat(64)}`;
  const requested = await here.request("GET", files);
  expect(requested).toMatchObject({ status: 201, body: { present: false } });
  const { pathname, search, origin } = new URL(String(requested.body["url"]));
  expect(origin).toBe(here.url);
  const put = { method: "PUT", body: "an archive" };
  expect((await there.fetch(there.url, pathname + search, put)).status).toBe(200);
  expect(await there.request("GET", files)).toMatchObject({ body: { present: true } });
  expect((await there.fetch(there.url, `${pathname}?permit=guess`, put)).status).toBe(401);
});

it("an upload with another hash is refused and leaves nothing behind", async () => {
  const node = pair.node(0);
  const path = `/v1/uploads/${"0".repeat(64)}`;
  const response = await node.fetch(node.url, path, { method: "PUT", body: "other" });
  expect(response.status).toBe(400);
  expect(await response.text()).toMatch(/has the SHA-256 [0-9a-f]{64}, not 0000/);
  expect((await node.names("uploads")).filter((name) => name.startsWith("0000"))).toEqual([]);
});
