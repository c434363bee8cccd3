/** Provenance and packages of artifacts that travel between members. */
import { readFile, readdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { assembleOciLayout } from "../support/oci-image.ts";
import { waitFor, type Row } from "../support/daemon.ts";
import { TemplateCluster } from "../support/template-cluster.ts";

let own: TemplateCluster;
beforeAll(async () => {
  own = await TemplateCluster.make(["--artifact-grace", "1h"], 1);
  for (const name of ["good", "bad"]) {
    const status = `Package: ${name}\nStatus: install ok installed\nVersion: 1.0\n`;
    const entry = { path: "var/lib/dpkg/status", type: "file" as const, content: status };
    await assembleOciLayout(join(own.dir, name), { layers: [{ entries: [entry] }], tag: "demo" });
  }
});
afterAll(() => own.remove());

/** Changes the record beside the bytes of an artifact, as somebody with access to the disk can. */
async function tamper(artifactId: string): Promise<void> {
  const folder = join(own.node(0).dataDir, "artifacts/sha256");
  for (const digest of await readdir(folder)) {
    const path = join(folder, digest, `${artifactId}.json`);
    const text = await readFile(path, "utf8").catch(() => undefined);
    if (text === undefined) continue;
    const changed = text.replace(/("image_ref":\s*")[^"]*/, "$1docker.io/library/debian:12");
    expect(changed).not.toBe(text);
    await writeFile(path, changed);
  }
}

/** A member refuses an artifact whose provenance was changed, and takes the others. */
async function refuseChangedProvenance(): Promise<void> {
  const first = own.node(0);
  const [good, bad] = [await own.build(0, "good"), await own.build(0, "bad")];
  await first.stop();
  // Without the catalog, the records come back from the disk.
  await rm(join(first.dataDir, "catalog"), { recursive: true });
  await tamper(String(bad.artifact_id));
  await first.start();
  const view = async (id = "") => (await first.get(`/v1/artifacts/${id}`))["provenance_status"];
  expect(await view(good.artifact_id)).toBe("member");
  expect(await view(bad.artifact_id)).toBe("invalid");

  const index = await own.cluster.addStandalone();
  const { body: token } = await first.request("POST", "/v1/cluster/join-tokens", {});
  const second = own.node(index);
  await second.request("POST", "/v1/cluster/join", { token: token["token"] });
  await waitFor("the second member", async () => {
    // It restarts while it joins.
    const response = await second.request("GET", "/v1/cluster").catch(() => undefined);
    return response?.body["clustered"] === true;
  });
  await own.cluster.inSync();

  const replicas = async (artifactId = "") => {
    const key = "cube.master.rootfs.artifact.id";
    const body = { annotations: { [key]: artifactId }, containers: [{ name: "main" }] };
    const made = await first.request("POST", "/v1/templates", body);
    return (made.body["replicas"] as Row[]).map((one) => [one["status"], one["error_code"]]);
  };
  const ready = ["READY", undefined];
  expect(await replicas(good.artifact_id)).toEqual([ready, ready]);
  expect(await replicas(bad.artifact_id)).toEqual([ready, ["FAILED", "provenance_invalid"]]);
  const metrics = await (await second.fetch(second.url, "/metrics")).text();
  expect(metrics).toMatch(/^templatecenter_provenance_refused_total [1-9]/m);

  // The list of packages has come along, so the node that built the artifact is not needed for it.
  await waitFor("the list", async () => {
    const folders = await second.names("artifacts/sha256");
    const files = await second.names(`artifacts/sha256/${folders[0] ?? ""}`);
    return files.includes("packages.gz");
  });
  const listed = await second.get(`/v1/artifacts/${good.artifact_id}/packages`);
  expect(listed["packages"]).toContainEqual(expect.objectContaining({ name: "good" }));
  // A missing list is fetched from another node.
  const other = await second.get(`/v1/artifacts/${bad.artifact_id}/packages`);
  expect(other["packages"]).toContainEqual(expect.objectContaining({ name: "bad" }));

  // As the error says, a rebuild from the image repairs it.
  await own.heldBy(0, (await own.build(0, "bad")).template_id, [0, 1]);
  expect(await view(bad.artifact_id)).toBe("member");
  expect(await view(good.artifact_id)).toBe("member");
}

/** A committed sandbox says so, and reaches the other member. */
async function commitSandbox(): Promise<void> {
  const { template_id } = await own.build(0, "good");
  await own.heldBy(0, template_id, [0, 1]);
  expect((await own.start(0, template_id, "sb-1")).status).toBe(201);
  const { job_id } = await own.commit(0, { sandbox_id: "sb-1" });
  const job = await own.node(0).ended(job_id);
  expect(job, job.error_message).toMatchObject({ status: "READY" });
  await own.heldBy(1, job.template_id, [0, 1]);
  expect(await own.node(1).get(`/v1/artifacts/${job.artifact_id}`)).toMatchObject({
    provenance_status: "member",
    provenance: { node_id: "node-0", options: { made_from: "sandbox" } },
  });
}

it("members accept only artifacts with a valid provenance, also those of commits", async () => {
  await refuseChangedProvenance();
  await commitSandbox();
});
