/** Three real daemons on loopback, which need no root: a template's life while a node fails. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import type { ClusterState } from "../support/cluster.ts";
import { TestDaemon, waitFor } from "../support/daemon.ts";
import { joinMember } from "../support/guest-daemon.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-three-"));
const makeNode = (id: string) =>
  TestDaemon.make("rootfs", [
    ...["--node-id", id, "--p2p-listen", "/ip4/127.0.0.1/tcp/0"],
    ...["--session-term", "3"],
  ]);
const nodes = await Promise.all([makeNode("a"), makeNode("b"), makeNode("c")]);
const [a, b, c] = nodes;

const waitForAgreement = () =>
  waitFor("three voters with equal catalogs", async () => {
    const states = (await Promise.all(
      nodes.map((node) => node.get("/v1/cluster")),
    )) as ClusterState[];
    return states.every(
      ({ quorum, members, state_hash }) =>
        quorum.voters.length === 3 &&
        !quorum.changing &&
        members.every(({ liveness }) => liveness === "alive") &&
        state_hash === states[0]!.state_hash,
    );
  });

async function createTemplate(node: TestDaemon, name: string, more: object = {}) {
  const { reference } = await assembleDemoImage(join(dir, name), { text: name });
  const request = { source_image_ref: reference, display_name: name, writable_layer_size: "64Mi" };
  return node.ended((await node.submit({ ...request, ...more })).job_id);
}

const listArtifacts = () => Promise.all(nodes.map((node) => node.names("artifacts/sha256")));

beforeAll(async () => {
  await a.start();
  await joinMember(a, b, "b");
  await joinMember(a, c, "c");
  await waitForAgreement();
});
afterAll(async () => {
  await Promise.all(nodes.map((node) => node.remove()));
  rmSync(dir, { recursive: true });
});

/** A template that one node is asked for becomes ready on all three. */
async function createOnAllNodes(): Promise<void> {
  expect(await createTemplate(b, "first")).toMatchObject({ status: "READY", ready_node_count: 3 });
  const [own, ...others] = await listArtifacts();
  expect(own).toHaveLength(1);
  expect(others).toEqual([own, own]);
}

/** Two nodes make a template while the third is dead, which then catches up. */
async function createBesideDeadNode(): Promise<void> {
  await waitForAgreement();
  await a.kill();
  const job = await createTemplate(c, "second", { distribution_scope: ["b", "c"] });
  expect(job).toMatchObject({ status: "READY", ready_node_count: 2 });
  await a.start();
  await waitForAgreement();
  expect(await a.get("/v1/templates/second")).toMatchObject({ template_id: job.template_id });
}

/** Deleting the templates at one node removes their files from all nodes. */
async function deleteEverywhere(): Promise<void> {
  for (const name of ["first", "second"]) {
    expect(await a.cli(["template", "delete", name])).toMatchObject({ code: 0 });
  }
  await expect.poll(listArtifacts).toEqual([[], [], []]);
}

test("three nodes share their templates, also while one of them is dead", async () => {
  await createOnAllNodes();
  await createBesideDeadNode();
  await deleteEverywhere();
});
