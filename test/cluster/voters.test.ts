/** The quorum of real daemons, beside members that are dead and stay members. */
import { expect, it, onTestFinished } from "vitest";
import type { ClusterState } from "../support/cluster.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { change } from "../support/recovery.ts";
import { formed, launch, openSecretSite } from "../support/secret-site.ts";
import { scaled } from "../support/time-scale.ts";

async function startThree() {
  const site = await openSecretSite(6);
  onTestFinished(() => site.remove());
  const nodes = await Promise.all([0, 1, 2].map((index) => site.make(index, site.settings(3))));
  await Promise.all(nodes.map((node) => launch(node)));
  await formed(nodes);
  return { site, nodes };
}

const view = async (node: TestDaemon) => (await node.get("/v1/cluster")) as ClusterState;

it(
  "survives the loss of each host as soon as the previous one's successor is ready",
  async () => {
    const { site, nodes } = await startThree();
    for (const index of [3, 4, 5]) {
      await nodes.shift()!.kill();
      const added = await site.make(index, site.settings(6));
      nodes.push(added);
      await launch(added);
      const isReady = async () => (await added.request("GET", "/readyz")).status === 200;
      await waitFor("the new host to be ready", () => isReady().catch(() => false), 90_000);
    }
    const { quorum, members } = await view(nodes[2]!);
    expect(quorum.voters).toEqual(["node-3", "node-4", "node-5"]);
    expect(members).toHaveLength(6);
    await nodes.shift()!.kill();
    await change(nodes[0]!, "POST", "/v1/projects", { name: "needs-a-quorum" });
  },
  scaled(300_000),
);

it(
  "refuses a leave beside a voter that has just died, and allows it when that voter stays dead",
  async () => {
    const [a, b, c] = (await startThree()).nodes as [TestDaemon, TestDaemon, TestDaemon];
    await c.kill();
    const leave = () => b.request("POST", "/v1/cluster/leave", {});
    const refusal = JSON.stringify((await leave()).body);
    expect(refusal).toContain("the cluster needs the vote of node-1 until node-2 responds");
    expect(refusal).not.toContain("--force");
    await change(a, "POST", "/v1/projects", { name: "needs-a-quorum" });
    expect((await view(a)).members).toMatchObject(Array(3).fill({ voter: true, drained: false }));

    await waitFor("the leave", async () => (await leave()).status < 300, 60_000);
    await b.kill();
    await change(a, "POST", "/v1/projects", { name: "still-has-one" });
    await launch(c);
    await formed([a, c]);
  },
  scaled(180_000),
);
