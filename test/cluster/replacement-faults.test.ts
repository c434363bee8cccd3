/** Replacements with a second host of one name, a missing disk, and a member that is away. */
import { rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, expect, it } from "vitest";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { documented, freeze, runs, until, whole } from "../support/recovery.ts";
import { launch, openSecretSite, waitsFor, type SecretSite } from "../support/secret-site.ts";

let site: SecretSite;
afterEach(() => site.remove());

/** Forms a cluster, and leaves one more port free. */
async function form(count: number) {
  site = await openSecretSite(count + 1);
  const flags = [...site.settings(count), "--session-term", "5"];
  const nodes = await Promise.all(Array.from({ length: count }, (_, at) => site.make(at, flags)));
  await Promise.all(nodes.map((node) => launch(node)));
  await whole(nodes);
  return { flags, nodes: nodes as [TestDaemon, TestDaemon, TestDaemon, TestDaemon, TestDaemon] };
}

async function loseDisk(node: TestDaemon): Promise<void> {
  await node.kill();
  await rm(node.dataDir, { recursive: true });
  await launch(node);
}

/** The removal needs the other voters to have noticed the loss. */
const removeLost = (member: TestDaemon, name: string) =>
  waitFor("the removal", async () => {
    const { status } = await member.request("DELETE", `/v1/nodes/${name}?accept_data_loss=true`);
    return status < 300;
  });

it("leaves the name with a live host, which keeps its data once it has lost it, and gets it back", async () => {
  const { flags, nodes } = await form(3);
  const [a, b, c] = nodes;
  const snapshot = await freeze(c, await site.build(a));
  const sandbox = String((await c.items("/v1/sandboxes"))[0]?.["sandbox_id"]);
  const second = await site.make(3, [...flags, "--node-id", "node-2"]);
  await launch(second);
  await waitsFor(second, "that member is up");
  await whole([a, b, c]);

  // A reboot does not cost the member its name, because it has data without another copy.
  await c.stop();
  await waitsFor(second, `snapshot ${snapshot}`);
  await launch(c);
  await whole([a, b, c]);

  await c.stop();
  await removeLost(a, "node-2");
  await whole([a, b, second]);
  const { peer_id } = await second.get("/v1/cluster");
  await launch(c);
  await until([c], "its warning", ({ warnings }) => warnings.length > 0);
  expect((await c.cli(["cluster", "status"])).stdout).toMatch(
    /a new member has its name.*\n.*it keeps its data.*another --node-id/,
  );
  expect(await c.items("/v1/sandboxes")).toMatchObject([{ sandbox_id: sandbox }]);
  expect((await a.get("/v1/cluster"))["members"]).toMatchObject([{}, {}, { peer_id }]);

  await second.kill();
  await documented(c, "cluster leave");
  await until([c], "it to be alone", ({ clustered }) => !clustered);
  await c.stop();
  await launch(c);
  await whole([a, b, c]);
  expect(await a.get(`/v1/sandboxes/${sandbox}`)).toMatchObject({ node_id: "node-2" });
  await runs(c, snapshot);
  const hasNoReport = async () => !("losses" in (await a.get("/v1/cluster")));
  await waitFor("the report to drop what has returned", hasNoReport, 60_000);
});

it("lets a host wait for a disk that /etc/fstab names, instead of replacing its member", async () => {
  site = await openSecretSite(1);
  const node = await site.make(0, site.settings(1));
  const fstab = join(site.dir, "fstab");
  await writeFile(fstab, `LABEL=data ${node.dataDir} ext4 nofail 0 2\n`);
  node.mounts["/etc/fstab"] = fstab;
  await launch(node);
  await waitsFor(node, `its disk at ${node.dataDir}`);
  await node.stop();
  node.mounts[node.dataDir] = node.dataDir;
  await launch(node);
  await whole([node]);
});

it("lets a member that was away forget what the former member had", async () => {
  const { nodes } = await form(5);
  const [a, , , away, lost] = nodes;
  const snapshot = await freeze(lost, await site.build(a));
  await whole(nodes);
  await away.stop();
  await loseDisk(lost);
  await removeLost(a, "node-4");
  await until([a, lost], "the new member", ({ losses, clustered }) => clustered && !!losses);
  await launch(away);
  await whole(nodes);
  for (const node of nodes) {
    expect(await node.get("/v1/cluster")).toMatchObject({ warnings: [], losses: [{}] });
    expect(await node.items("/v1/sandboxes?cluster=true")).toEqual([]);
  }
  await waitFor("the snapshot to fail", async () => {
    const { status, replicas } = await away.get(`/v1/snapshots/${snapshot}`);
    return status === "FAILED" && JSON.stringify(replicas) === "[]";
  });
  // The inventory stands in for a node that is down.
  await lost.kill();
  expect(await away.get("/v1/nodes/node-4/contents")).toMatchObject({ sandboxes: [] });
});
