/** A daemon that uses signed images of one registry only, and what its users see. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { makeKeys, signatureImage } from "../support/cosign.ts";
import { TestDaemon, runCli, type Row } from "../support/daemon.ts";
import { buildExecutable } from "../support/build.ts";
import { assembleOciLayout, sha256Digest } from "../support/oci-image.ts";
import { startDockerRegistry, type DockerRegistry } from "../support/registry.ts";

const key = makeKeys();
let dir: string;
let registry: DockerRegistry;
let daemon: TestDaemon;
let config: string;
let image: string;
let digest: string;

const settings = (more = "") =>
  writeFile(
    config,
    `image_registries = ["${registry.host}/team/*"]\nimage_keys = ["*=${dir}/cosign.pub"]\n${more}`,
  );

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-policy-"));
  config = join(dir, "config.toml");
  registry = await startDockerRegistry();
  const file = { path: "data", type: "file" as const, content: "some data" };
  const status = "Package: bash\nStatus: install ok installed\nVersion: 5.2-1\n";
  const packages = { path: "var/lib/dpkg/status", type: "file" as const, content: status };
  const layers = [{ entries: [file, packages] }];
  const made = await assembleOciLayout(join(dir, "layout"), { layers, tag: "demo" });
  digest = made.manifest.digest;
  await registry.push(`oci:${dir}/layout:demo`, "team/app:1");
  image = `${registry.host}/team/app`;
  await writeFile(join(dir, "cosign.pub"), key.publicKey);
  await settings();
  daemon = await TestDaemon.make("rootfs", ["--config", config]);
  await daemon.start();
});
afterAll(async () => {
  await daemon.remove();
  await registry.stop();
  await rm(dir, { recursive: true, force: true });
});

/** Pushes the signature as cosign does. */
async function signImage(): Promise<void> {
  const { manifest, blobs } = signatureImage(digest, [key]);
  const base = `http://${registry.host}/v2/team/app`;
  for (const blob of blobs) {
    const begun = await fetch(`${base}/blobs/uploads/`, { method: "POST" });
    const location = new URL(begun.headers.get("location") ?? "", base);
    location.searchParams.set("digest", sha256Digest(blob));
    const headers = { "content-type": "application/octet-stream" };
    const { status } = await fetch(location, {
      method: "PUT",
      body: new Uint8Array(blob),
      headers,
    });
    expect(status).toBe(201);
  }
  const headers = { "content-type": "application/vnd.oci.image.manifest.v1+json" };
  const tag = `${digest.replace(":", "-")}.sig`;
  const body = new Uint8Array(manifest);
  const { status } = await fetch(`${base}/manifests/${tag}`, { method: "PUT", body, headers });
  expect(status).toBe(201);
}

const request = (source_image_ref: string): Row => ({
  source_image_ref,
  writable_layer_size: "64Mi",
});
const send = (reference: string) =>
  daemon.request("POST", "/v1/templates/from-image", request(reference));

/** The daemon refuses at once what needs no request to the registry. */
async function sendForbiddenImages(): Promise<void> {
  for (const reference of ["docker.io/library/debian:12", `${registry.host}/other/app:1`]) {
    const { status, body } = await send(reference);
    expect([status, body["code"], body["rule"]]).toEqual([
      403,
      "image_not_allowed",
      "image_registries",
    ]);
  }
  expect((await send(`oci:${dir}/layout:demo`)).body["code"]).toBe("image_not_allowed");
  expect(await daemon.items("/v1/jobs")).toEqual([]);
}

/** The daemon makes a template once the image is signed, and keeps it when the policy is tightened. */
async function convertSignedImage(): Promise<void> {
  const unsigned = await daemon.submit(request(`${image}:1`));
  const failed = await daemon.ended(unsigned.job_id);
  expect(failed).toMatchObject({ status: "FAILED", error_code: "image_unsigned" });
  const main = await buildExecutable();
  const output = join(dir, "app.ext4");
  const build = (reference: string) =>
    runCli(main, ["image", "build", reference, "-o", output, "--config", config]);
  const refused = await build(`${image}:1`);
  expect(refused.code).toBe(8);
  expect(refused.stderr).toContain(`image ${image}:1 has no signature`);

  await signImage();
  const again = await daemon.request("POST", `/v1/templates/${failed.template_id}/redo`, {});
  expect(again.status, JSON.stringify(again.body)).toBe(202);
  const made = await daemon.ended(String(again.body["job_id"]));
  expect(made, made.error_message).toMatchObject({ status: "READY" });
  expect((await build(`${image}:1`)).code).toBe(0);

  await daemon.stop();
  await settings('image_digests = "required"\n');
  await daemon.start();
  expect(await daemon.get(`/v1/templates/${made.template_id}`)).toMatchObject({ status: "READY" });
  const redone = await daemon.request("POST", `/v1/templates/${made.template_id}/redo`, {});
  expect(await daemon.ended(String(redone.body["job_id"]))).toMatchObject({ status: "READY" });
  expect((await send(`${image}:1`)).body).toMatchObject({
    status: 403,
    code: "image_digest_required",
  });
  const named = await daemon.submit(request(`${image}@${digest}`));
  expect(await daemon.ended(named.job_id)).toMatchObject({ status: "READY" });
}

/** The daemon shows where an artifact comes from, and what is in it. */
async function readProvenance(): Promise<void> {
  const [artifact] = await daemon.items("/v1/artifacts");
  const id = String(artifact?.["artifact_id"]);
  expect(await daemon.get(`/v1/artifacts/${id}`)).toMatchObject({
    provenance_status: "member",
    provenance: {
      image_ref: `${image}:1`,
      image_digest: digest,
      artifact_digest: artifact?.["digest"],
    },
  });
  const info = await daemon.cli(["artifact", "info", id]);
  expect(info.stdout).toMatch(/provenance:? +built on \S+ at \S+, signed by 12D3KooW/);
  const table = await daemon.cli(["artifact", "packages", id]);
  expect(table.stdout).toMatch(/^deb +bash +5\.2-1$/m);
  const document = JSON.parse((await daemon.cli(["artifact", "packages", id, "--json"])).stdout);
  expect(document).toMatchObject({ spdxVersion: "SPDX-2.3" });
  const page = await daemon.fetch(daemon.url, `/ui/artifacts/${id}`);
  expect(await page.text()).toContain("signed by 12D3KooW");
}

it("only a signed image of the allowed registry becomes a template, with its provenance", async () => {
  await sendForbiddenImages();
  await convertSignedImage();
  await readProvenance();
});

it("an unusable policy stops `image build` and `config check`, and is never left out", async () => {
  const main = await buildExecutable();
  const unusable = join(dir, "unusable.toml");
  await writeFile(unusable, 'image_keys = ["*=/nowhere/cosign.pub"]\n');
  const check = await runCli(main, ["config", "check", "--config", unusable]);
  expect([check.code, check.stderr]).toEqual([78, expect.stringContaining("/nowhere/cosign.pub")]);
  process.env["TEMPLATECENTER_IMAGE_REGISTRIES"] = "Not/A Pattern";
  try {
    const output = join(dir, "never.ext4");
    const built = await runCli(main, ["image", "build", `oci:${dir}/layout:demo`, "-o", output]);
    expect([built.code, built.stderr]).toEqual([78, expect.stringContaining("is no pattern")]);
  } finally {
    delete process.env["TEMPLATECENTER_IMAGE_REGISTRIES"];
  }
});
