/** A build goes on at another node when the one is lost that has received and begun it. */
import { createHash } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { waitFor, type Row } from "../support/daemon.ts";
import { GuestPair } from "../support/guest-pair.ts";
import { makeTar } from "../support/oci-image.ts";

let dir: string;
let nodes: GuestPair;
beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-build-takeover-"));
  nodes = await GuestPair.make(() => ({ flags: ["--session-term", "3"] }), 3);
  await waitFor("three voters", async () => {
    const { quorum } = await nodes.node(0).get("/v1/cluster");
    return ((quorum as Row)["voters"] as unknown[]).length === 3;
  });
});
afterAll(async () => {
  await nodes.remove();
  await rm(dir, { recursive: true, force: true });
});

it("a build whose node is lost for good is finished by another one, with the files", async () => {
  const { reference: image } = await assembleDemoImage(join(dir, "image"));
  const file = { path: "a.txt", type: "file", mode: 0o644, content: "from the lost node" } as const;
  const archive = await makeTar([file]);
  const hash = createHash("sha256").update(archive).digest("hex");
  const path = `/v1/uploads/${hash}`;
  const first = nodes.node(0);
  expect((await first.fetch(first.url, path, { method: "PUT", body: archive })).status).toBe(201);
  const wait = { type: "run", words: ["/bin/sh", "-c", "echo begun; sleep 5"] };
  const copy = { type: "copy", upload: hash, sources: ["a.txt"], to: "/www/" };
  const request = {
    stages: [{ image, steps: [wait, copy] }],
    display_name: "saved",
    cpu: "1",
    memory: "128Mi",
    writable_layer_size: "64Mi",
    exposed_ports: [8080],
  };
  // Any node may lead a build. A newer one of the same name ends the one before.
  const id = await waitFor("a build that the first node leads", async () => {
    const { body } = await first.request("POST", "/v1/templates/build", request);
    const own = String(body["job_id"]);
    const led = await waitFor("its leader", async () => (await first.job(own))["worked_by"]);
    return led === "pair-0" ? own : undefined;
  });
  await waitFor("the first step", async () => (await first.log(id)).includes("begun"));
  // Nothing of the node is left, neither its results of steps nor the upload.
  await first.remove();

  const second = nodes.node(1);
  const job = await second.ended(id);
  expect(job, (await second.log(id)).join("\n")).toMatchObject({ status: "READY" });
  expect(job["workers"]).toContain("pair-0");
  expect(["pair-1", "pair-2"]).toContain(job["worked_by"]);
  const started = await second.request("POST", "/v1/sandboxes", { template_id: "saved" });
  expect(started, JSON.stringify(started.body)).toMatchObject({ status: 201 });
  const { host, port } = (started.body["ports"] as Record<string, Row>)["8080"] ?? {};
  const page = await second.fetch(`http://${String(host)}:${String(port)}`, "/a.txt");
  expect(await page.text()).toBe("from the lost node");
});
