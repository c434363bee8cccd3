/**
 * One template for the architectures of all nodes. architectures.test.ts runs their guests.
 */
import { hash } from "node:crypto";
import { cpSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { TestDaemon, waitFor } from "../support/daemon.ts";
import { joinMember } from "../support/guest-daemon.ts";
import { type DockerRegistry, startDockerRegistry } from "../support/registry.ts";
import {
  awaitVariant,
  readTemplate,
  succeed,
  writeImageFor,
} from "../support/two-architectures.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-variants-"));
const daemons: TestDaemon[] = [];
let x86: TestDaemon;
let arm: TestDaemon;
let registry: DockerRegistry;
let images: Record<"both" | "amd64" | "arm64", string>;

async function makeNode(id: string, architecture: string): Promise<TestDaemon> {
  const flags = [
    "--node-id",
    id,
    "--architectures",
    architecture,
    "--p2p-listen",
    "/ip4/127.0.0.1/tcp/0",
  ];
  daemons.push(await TestDaemon.make("rootfs", flags));
  return daemons.at(-1)!;
}

async function create(display_name: string, source_image_ref: string, more = {}) {
  const { job_id } = await x86.submit({
    display_name,
    source_image_ref,
    writable_layer_size: "16Mi",
    ...more,
  });
  return x86.ended(job_id);
}

const start = async (template_id: string, more = {}, at = x86) =>
  (await at.request("POST", "/v1/sandboxes", { template_id, ...more })).body;

/** Pushes the images of a layout under one index. */
async function push(layout: string): Promise<string> {
  const index = await readFile(join(dir, layout, "index.json"));
  const digest = hash("sha256", index);
  const copy = mkdtempSync(join(dir, "index-"));
  cpSync(join(dir, layout), copy, { recursive: true });
  writeFileSync(join(copy, "blobs/sha256", digest), index);
  const manifests = [
    {
      mediaType: "application/vnd.oci.image.index.v1+json",
      digest: `sha256:${digest}`,
      size: index.length,
    },
  ];
  writeFileSync(join(copy, "index.json"), JSON.stringify({ schemaVersion: 2, manifests }));
  await registry.push(`oci:${copy}`, "web:latest", ["--all"]);
  return `${registry.host}/web:latest`;
}

beforeAll(async () => {
  images = {
    both: await writeImageFor(join(dir, "both"), "amd64", "arm64"),
    amd64: await writeImageFor(join(dir, "amd64"), "amd64"),
    arm64: await writeImageFor(join(dir, "arm64"), "arm64"),
  };
  registry = await startDockerRegistry();
  x86 = await makeNode("x86", "amd64");
  await x86.start();
});
afterAll(async () => {
  await Promise.all([registry.stop(), ...daemons.map((daemon) => daemon.remove())]);
  rmSync(dir, { recursive: true });
});

/** An image or a platform that no node runs is refused with the reason. */
async function requestAbsentPlatform(): Promise<void> {
  const job = await create("none", images.arm64);
  expect(job.error_message).toContain("no variant for linux/amd64; it has linux/arm64");
  await succeed(x86, "tpl", "delete", job.template_id);
  const { stderr } = await x86.cli(["pull", "--platform", "linux/arm64", images.both]);
  expect(stderr).toMatch(/no available node runs arm64 guests.*setting architectures/s);
  expect((await x86.cli(["pull", "--platform", "s390x", images.both])).stderr).toContain(
    "linux/amd64 or linux/arm64",
  );
}

/** A node of a new architecture gets its variant from the first index, with the template's settings. */
async function addArmNode(): Promise<void> {
  const container_overrides = { args: ["-h", "/tmp"], resources: { mem: "256Mi" } };
  await create("web", await push("both"), { container_overrides, exposed_ports: [8080] });
  await push("amd64");
  await create("single", images.amd64);
  arm = await joinMember(x86, await makeNode("arm", "arm64"), "arm");

  const { template_id: id = "" } = await awaitVariant(x86, "web");
  const [web, variant] = [await readTemplate(x86, "web"), await readTemplate(x86, id)];
  expect(web).toMatchObject({ status: "READY", desired_nodes: ["x86"] });
  expect(variant).toMatchObject({
    architecture: "arm64",
    variant_of: web.template_id,
    desired_nodes: ["arm"],
  });
  expect(variant.artifact_digest).not.toBe(web.artifact_digest);
  const resolved = await x86.request("POST", "/v1/resolve", {
    template_id: "web",
    preferred_node_id: "arm",
  });
  expect(resolved.body).toMatchObject({
    template_id: id,
    request: { containers: [container_overrides], annotations: { "com.exposed_ports": "8080" } },
  });
  expect((await x86.items("/v1/templates")).map((one) => one["display_name"])).toEqual([
    "single",
    "web",
  ]);
}

/** An image of one architecture goes only to the nodes that run it. */
async function placeSingleArchitecture(): Promise<void> {
  expect((await awaitVariant(arm, "single", "MISSING")).error).toContain("it has linux/amd64");
  expect(await start("single", {}, arm)).toMatchObject({ node_id: "x86" });
  expect((await start("single", { node: "arm" }))["detail"]).toContain(
    "node arm does not run amd64 guests",
  );
  expect(await start("single", { platform: "arm64" })).toMatchObject({
    code: "image_platform_missing",
  });
  await create("small", images.arm64);
  expect(await readTemplate(x86, "small")).toMatchObject({
    architecture: "arm64",
    desired_nodes: ["arm"],
  });
  expect((await x86.cli(["doctor"])).stdout).not.toMatch(/missing|stale/i);
}

/** A name moves for both architectures at once, and returns for both. */
async function moveName(): Promise<void> {
  const first = await readTemplate(x86, "web");
  const { template_id } = await create("web", images.both);
  expect(await start("web", { platform: "linux/aarch64" })).toMatchObject({
    node_id: "arm",
    architecture: "arm64",
    variant_of: template_id,
  });
  await succeed(x86, "tag", "rollback", "web");
  expect(await start("web", { node: "arm", name: "user" })).toMatchObject({
    variant_of: first.template_id,
  });
  expect(await x86.items(`/v1/sandboxes?cluster=true&template=${first.template_id}`)).toMatchObject(
    [{ name: "user" }],
  );
}

/** A redo reaches the variant, and a platform excludes variants. */
async function redoVariant(): Promise<void> {
  const { template_id } = await awaitVariant(x86, "web");
  const { body } = await x86.request("POST", "/v1/templates/web/redo", {
    distribution_scope: ["arm"],
  });
  expect(await x86.ended(String(body["job_id"]))).toMatchObject({ status: "READY", template_id });
  await create("fixed", images.both, { platform: "linux/amd64" });
  expect(await readTemplate(x86, "fixed")).not.toHaveProperty("variants");
}

/** Bundles and backups keep the architectures, and a deletion takes the variant along. */
async function exportAndRestore(): Promise<void> {
  const [bundle, backup] = [join(dir, "bundle"), join(dir, "backup")];
  const { template_id: id = "" } = await awaitVariant(x86, "web");
  const { artifact_id } = await readTemplate(x86, id);
  await succeed(arm, "tpl", "export", "web", "--platform", "arm64", "-o", bundle);
  await succeed(x86, "backup", backup, "--records-only");

  expect((await x86.cli(["tpl", "delete", id])).stderr).toContain("is deleted with that template");
  expect((await x86.cli(["tpl", "delete", "web"])).stderr).toContain("@arm");
  await succeed(x86, "sandbox", "delete", "user");
  await succeed(x86, "tpl", "delete", "web");
  expect((await x86.request("GET", `/v1/templates/${id}`)).status).toBe(404);
  await waitFor(
    "the replica to go",
    async () => !(await arm.names("templates")).join().includes(id),
  );

  await succeed(x86, "restore", backup, "--merge");
  expect(await awaitVariant(x86, "web")).toMatchObject({ template_id: id });
  await succeed(x86, "import", bundle, "--new-id", "--wait", "--name", "copy");
  expect(await readTemplate(x86, "copy")).toMatchObject({
    architecture: "arm64",
    artifact_id,
    desired_nodes: ["arm"],
  });
}

/** A project reaches a variant only while its template is shared. */
async function shareWithProject(): Promise<void> {
  const { template_id } = await awaitVariant(x86, "web");
  await x86.request("POST", "/v1/projects", { name: "acme" });
  const { body } = await x86.request("POST", "/v1/tokens", { project: "acme", role: "write" });
  const headers = { authorization: `Bearer ${String(body["token"])}` };
  const read = async () =>
    (await fetch(`${x86.url}/v1/templates/${template_id}`, { headers })).status;
  expect(await read()).toBe(404);
  await succeed(x86, "tpl", "share", "web");
  expect(await read()).toBe(200);
  await succeed(x86, "tpl", "unshare", "web");
  expect(await read()).toBe(404);
}

test("a template gets a variant for a new node's architecture, and both stay together", async () => {
  await requestAbsentPlatform();
  await addArmNode();
  await placeSingleArchitecture();
  await moveName();
  await redoVariant();
  await exportAndRestore();
  await shareWithProject();
});
