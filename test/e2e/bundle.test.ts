/** Exports a template to another cluster as one file. An invalid file leaves nothing behind. */
import { createHash } from "node:crypto";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { request } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { signedBytes } from "../../src/daemon/control/bundles/exports.ts";
import { paddingBytes, tarHeader } from "../../src/daemon/control/bundles/tar.ts";
import { openSigner, type Signer } from "../../src/gossip/index.ts";
import { TestDaemon, waitFor, type Row } from "../support/daemon.ts";
import { sparseManifest } from "../support/sparse.ts";

let dir: string;
let from: TestDaemon;
let to: TestDaemon;
let templateId: string;
let bundle: string;
let key: string;

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-bundle-"));
  bundle = join(dir, "web.bundle");
  await assembleDemoImage(join(dir, "image"));
  from = await TestDaemon.make("rootfs", ["--node-id", "from"]);
  to = await TestDaemon.make("rootfs", ["--node-id", "to"]);
  await Promise.all([from.start(), to.start()]);
  const job = await from.submit({
    source_image_ref: `oci:${join(dir, "image")}:demo`,
    writable_layer_size: "64Mi",
    display_name: "web",
    labels: { team: "blue" },
    exposed_ports: [8080],
  });
  expect(await from.ended(job.job_id)).toMatchObject({ status: "READY" });
  templateId = job.template_id;
  const written = await from.cli(["tpl", "export", "web", "-o", bundle]);
  expect(written).toEqual({ code: 0, stdout: `${bundle}\n`, stderr: "" });
  const { stderr } = await to.cli(["import", bundle]);
  key = /--trust (12D3KooW\w+)/.exec(stderr)?.[1] ?? expect.unreachable(stderr);
});

afterAll(async () => {
  await Promise.all([from.remove(), to.remove()]);
  await rm(dir, { recursive: true, force: true });
});

/** Everything that an import can leave, on the disk and in the catalog. */
async function expectNothing(daemon: TestDaemon): Promise<void> {
  for (const list of ["templates", "artifacts", "snapshots"]) {
    expect(await daemon.items(`/v1/${list}`), list).toEqual([]);
  }
  expect((await daemon.items("/v1/jobs")).filter((job) => job["operation"] === "IMPORT")).toEqual(
    [],
  );
  for (const folder of ["work/artifacts", "artifacts/sha256", "artifacts/partial", "templates"]) {
    expect(await daemon.names(folder), folder).toEqual([]);
  }
}

const upload = async (daemon: TestDaemon, bytes: Uint8Array, query = "") => {
  const headers = { "content-type": "application/x-tar" };
  const options = { method: "POST", body: bytes, headers };
  const response = await daemon.fetch(daemon.url, `/v1/import${query}`, options);
  return { status: response.status, body: (await response.json()) as Row };
};

/** Changes a bundle's manifest, and signs it with another key. */
async function signedAgain(
  bundle: Buffer,
  signer: Signer,
  change: (manifest: string) => string,
): Promise<Buffer> {
  const sizeAt = (start: number) =>
    Number.parseInt(bundle.toString("latin1", start + 124, start + 135), 8);
  const member = (name: string, bytes: Uint8Array) =>
    Buffer.concat([tarHeader(name, bytes.length), bytes, Buffer.alloc(paddingBytes(bytes.length))]);
  const size = sizeAt(0);
  const before = bundle.toString("utf8", 512, 512 + size);
  const text = change(before).replace(/("key": ")[^"]*("[^}]*"program")/, `$1${signer.key}$2`);
  expect(text).not.toBe(before);
  const manifest = Buffer.from(text);
  const signature = await signer.sign(signedBytes(manifest));
  // The files follow the manifest and its signature of one block, and the sum has the last blocks.
  const files = bundle.subarray(512 + size + paddingBytes(size) + 1_024, -2_048);
  const head = [member("manifest.json", manifest), member("manifest.sig", signature), files];
  const sum = createHash("sha256").update(Buffer.concat(head)).digest();
  return Buffer.concat([...head, member("bundle.sha256", sum), Buffer.alloc(1_024)]);
}

/** The bundle becomes a READY template with the same bytes. */
async function importBundle(target: TestDaemon): Promise<void> {
  const imported = await target.cli(["import", bundle, "--trust", key, "--wait", "--json"]);
  expect(imported).toMatchObject({ code: 0, stderr: "" });
  expect(JSON.parse(imported.stdout)).toMatchObject({
    template_id: templateId,
    outcome: "accepted",
    signed_by: { key, node_id: "from", cluster_id: "" },
  });
  const [there, here] = await Promise.all(
    [from, target].map((daemon) => daemon.get(`/v1/templates/${templateId}`)),
  );
  for (const name of ["artifact_digest", "artifact_id", "image_info", "labels", "created_at"]) {
    expect(here?.[name], name).toEqual(there?.[name]);
  }
  expect(here).toMatchObject({ status: "READY", display_name: "web", desired_nodes: ["to"] });
  const verified = await target.cli(["resolve", "web", "--json"]);
  expect(verified.code).toBe(0);
  expect(await target.names("work/artifacts")).toEqual([]);
  const content = (daemon: TestDaemon) => join(daemon.dataDir, "artifacts/sha256");
  const [hex = ""] = await target.names("artifacts/sha256");
  const files = [from, target].map((daemon) => join(content(daemon), hex, "rootfs.ext4"));
  const [a, b] = await Promise.all(files.map(sparseManifest));
  expect(b?.manifest.sizeBytes).toBeGreaterThan(0);
  expect(b).toEqual(a);
}

/** The bundle brings the provenance of its artifact, and is refused if that was changed. */
async function checkProvenance(target: TestDaemon): Promise<void> {
  const { artifact_id } = await target.get(`/v1/templates/${templateId}`);
  const artifact = await target.get(`/v1/artifacts/${String(artifact_id)}`);
  expect(artifact).toMatchObject({
    provenance_status: "foreign",
    provenance: { node_id: "from", key },
  });
  const packages = await target.request("GET", `/v1/artifacts/${String(artifact_id)}/packages`);
  expect(packages).toMatchObject({ status: 404, body: { code: "packages_unknown" } });
  const forger = await openSigner({ dataDir: dir, nodeId: "forger", hostMark: "here" });
  const forged = await signedAgain(await readFile(bundle), forger, (manifest) =>
    manifest.replace(/("image_ref": ")[^"]*/, "$1docker.io/library/debian:12"),
  );
  const refused = await upload(target, forged, `?trust=${forger.key}&new_id=true`);
  expect(refused).toMatchObject({ status: 403, body: { code: "provenance_invalid" } });
  expect(await target.names("work/artifacts")).toEqual([]);
}

/** An import changes nothing if the template exists, and gives a new id on request. */
async function importAgain(target: TestDaemon): Promise<void> {
  const again = await upload(target, await readFile(bundle), `?trust=${key}`);
  expect(again).toMatchObject({ status: 200, body: { outcome: "present", job_id: "" } });
  const bytes = await readFile(bundle);
  const second = await upload(target, bytes, `?trust=${key}&new_id=true&display_name=second`);
  expect(second).toMatchObject({ status: 202, body: { outcome: "accepted" } });
  const job = await target.ended(String(second.body["job_id"]));
  expect(job).toMatchObject({ status: "READY", operation: "IMPORT" });
  expect(job.template_id).not.toBe(templateId);
  const request = await target.get(`/v1/templates/${job.template_id}/request`);
  expect(JSON.stringify(request)).not.toContain(templateId);
  expect(await target.get("/v1/templates/second")).toMatchObject({ template_id: job.template_id });
  // An imported template can be exported again, signed by this node.
  const own = join(dir, "own.bundle");
  expect((await target.cli(["tpl", "export", "second", "-o", own])).code).toBe(0);
  const back = await upload(target, await readFile(own));
  expect(back).toMatchObject({ status: 200, body: { outcome: "present" } });
}

describe("a bundle", () => {
  it("is refused by a cluster that does not trust its signer, and the error names the signer", async () => {
    const refused = await to.cli(["import", bundle]);
    expect(refused.code).toBe(8);
    expect(refused.stderr).toContain(`--trust ${key}`);
    expect(refused.stderr).toMatch(/it says: node from of a node outside of a cluster/);
    const other = `12D3KooWSPxQHe7ExzqzNNaaFBeRAPdCPADExbWjC3ZaYdwHMd1z`;
    expect((await to.cli(["import", bundle, "--trust", other])).code).toBe(8);
    await expectNothing(to);
  });

  it("leaves nothing if it is damaged, incomplete or another kind of file", async () => {
    const whole = await readFile(bundle);
    const damage = (at: number) => {
      const bytes = Buffer.from(whole);
      bytes[at] = (bytes[at] ?? 0) ^ 1;
      return bytes;
    };
    const bad = [
      ...[100, 700, 20_000, whole.length >> 1, whole.length - 1_500, whole.length - 1].map(damage),
      whole.subarray(0, whole.length - 2_000),
      Buffer.concat([whole, Buffer.from("more")]),
    ];
    for (const [index, bytes] of bad.entries()) {
      const { status, body } = await upload(to, bytes, `?trust=${key}`);
      expect([403, 422], `${index}: ${JSON.stringify(body)}`).toContain(status);
      await expectNothing(to);
    }
    const json = await to.request("POST", "/v1/import", {});
    expect(json).toMatchObject({ status: 415, body: { code: "unsupported_media_type" } });
  });

  it("leaves nothing if the daemon is killed during the import", async () => {
    const whole = await readFile(bundle);
    const options = { method: "POST", headers: { "content-type": "application/x-tar" } };
    const sending = request(`${to.url}/v1/import?trust=${key}`, options);
    const cut = new Promise((resolve) => sending.once("error", resolve));
    sending.write(whole.subarray(0, whole.length >> 1));
    await waitFor("scratch files", async () => (await to.names("work/artifacts")).length > 0);
    expect(await to.items("/v1/artifacts")).toEqual([]);
    await to.kill();
    await cut;
    await to.start();
    await expectNothing(to);
  });

  it("leaves nothing if the sender disconnects", async () => {
    const whole = await readFile(bundle);
    const options = { method: "POST", headers: { "content-type": "application/x-tar" } };
    const sending = request(`${to.url}/v1/import?trust=${key}`, options);
    sending.on("error", () => undefined);
    sending.write(whole.subarray(0, whole.length >> 1));
    await waitFor("scratch files", async () => (await to.names("work/artifacts")).length > 0);
    sending.destroy();
    await waitFor("them to go", async () => (await to.names("work/artifacts")).length === 0);
    await expectNothing(to);
  });

  it("is imported with its bytes and provenance, and only once", async () => {
    const target = await TestDaemon.make("rootfs", ["--node-id", "to"]);
    onTestFinished(() => target.remove());
    await target.start();
    await importBundle(target);
    await checkProvenance(target);
    await importAgain(target);
  });

  it("is refused if another template has its id", async () => {
    const other = await from.submit({
      source_image_ref: `oci:${join(dir, "image")}:demo`,
      writable_layer_size: "64Mi",
      exposed_ports: [9090],
    });
    expect(await from.ended(other.job_id)).toMatchObject({ status: "READY" });
    const query = `?trust=${key}&template_id=${other.template_id}`;
    const refused = await upload(from, await readFile(bundle), query);
    expect(refused).toMatchObject({ status: 409, body: { code: "template_already_exists" } });
    await writeFile(join(dir, "none"), "");
    const none = await from.cli(["import", join(dir, "none")]);
    expect(none.stderr).toMatch(/the file is damaged or not a bundle: the file is truncated/);
  });
});
