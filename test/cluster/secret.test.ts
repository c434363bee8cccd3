/** Daemons with equal settings form one cluster. */
import { afterAll, beforeAll, expect, it } from "vitest";
import type { TestDaemon } from "../support/daemon.ts";
import {
  formed,
  launch,
  openSecretSite,
  waitsFor,
  type SecretSite,
} from "../support/secret-site.ts";
import { SEED } from "../support/seed.ts";

let site: SecretSite;
const nodes: TestDaemon[] = [];

beforeAll(async () => {
  site = await openSecretSite(4);
  // On many hosts this name also has an IPv6 address, at which no daemon listens.
  const settings = site.settings(3, { host: "localhost" });
  const first = SEED % 3;
  for (const index of [first, (first + 1) % 3, (first + 2) % 3, 3]) {
    nodes.push(await site.make(index, settings));
  }
});

afterAll(() => site.remove());

/** A node says which peers it waits for, and refuses changes until then. */
async function waitForPeers(): Promise<void> {
  const node = nodes[0]!;
  await launch(node);
  const reason = await waitsFor(node, "nothing listens there");
  expect(reason).toContain(`127.0.0.1:${site.ports[(SEED + 1) % 3]}`);
  const [status, doctor] = await Promise.all([
    node.cli(["cluster", "status"]),
    node.cli(["doctor"]),
  ]);
  expect(status.stdout).toContain(`is in no cluster yet, and waits for ${reason}`);
  expect(doctor.stdout).toContain("is in no cluster yet");
  expect(await (await node.fetch(node.url, "/ui/cluster")).text()).toContain(
    "nothing listens there",
  );
  expect(node.output.split(reason)).toHaveLength(2);

  const source_image_ref = `${site.registry.host}/image:demo`;
  for (const [path, body] of [
    ["/v1/templates/from-image", { source_image_ref, writable_layer_size: "16Mi" }],
    ["/v1/projects", { name: "shop" }],
    ["/v1/tokens", { role: "read" }],
    ["/v1/webhooks", { name: "ci", url: `http://${site.registry.host}/hook` }],
    ["/v1/networks", { name: "backend" }],
    ["/v1/volumes", { name: "data" }],
    ["/v1/cluster/join-tokens", {}],
  ] as const) {
    const response = await node.request("POST", path, body);
    expect(response, path).toMatchObject({ status: 503, body: { code: "waiting_for_cluster" } });
    expect(response.body["detail"], path).toContain(reason);
  }
}

/** Three nodes form one cluster, in any order. */
async function formCluster(): Promise<void> {
  await Promise.all(nodes.slice(1, 3).map((node) => launch(node)));
  await formed(nodes.slice(0, 3));
  const founders = nodes.filter(({ output }) => output.includes("is now a cluster of its own"));
  expect(founders).toHaveLength(1);
}

/** A fourth node with the same settings joins, and gets the cluster's templates. */
async function joinFourthNode(): Promise<void> {
  const id = await site.build(nodes[0]!);
  await launch(nodes[3]!);
  await formed(nodes);
  expect(await nodes[3]!.get(`/v1/templates/${id}`)).toMatchObject({ template_id: id });
  const view = await nodes[3]!.get("/v1/cluster");
  expect(view).toMatchObject({ tokens: [], warnings: [] });
  expect(view).not.toHaveProperty("waiting_for");
  for (const { output } of nodes) expect(output).not.toContain(site.secret);
}

it("nodes with equal settings wait for each other, form one cluster, and admit a fourth", async () => {
  await waitForPeers();
  await formCluster();
  await joinFourthNode();
});
