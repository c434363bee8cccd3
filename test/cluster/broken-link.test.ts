/** Two members that cannot reach each other, while both reach the third. */
import { expect, it, onTestFinished } from "vitest";
import { TestCluster } from "../support/cluster.ts";
import { scaled } from "../support/time-scale.ts";

const REPORT = "the link between node-0 and node-2 is broken";

it(
  "shows a broken link at every member until it is repaired",
  async () => {
    const cluster = await TestCluster.make(3);
    onTestFinished(() => cluster.remove());
    await cluster.inSync();
    cluster.cut([0], [2]);
    for (const [index, node] of cluster.nodes.entries()) {
      const read = async (path: string) => (await node.fetch(node.url, path)).text();
      await cluster.until(index, "the warning", ({ warnings }) => warnings.length === 1);
      expect((await node.cli(["cluster", "status"])).stdout).toContain(REPORT);
      expect((await node.cli(["doctor"])).stdout).toContain(REPORT);
      expect(await read("/ui/cluster")).toContain(REPORT);
      expect(await read("/metrics")).toContain("templatecenter_broken_links 1");
    }
    expect((await cluster.state(0)).members[2]).toMatchObject({ connected: false, in_sync: null });
    const leave = await cluster.node(1).cli(["cluster", "leave"]);
    expect(leave.stderr).toContain(
      "needs the vote of node-1 until node-0 and node-2 reach each other",
    );

    cluster.heal([0], [2]);
    for (const index of cluster.nodes.keys())
      await cluster.until(
        index,
        "the warning to end",
        ({ warnings }) => warnings.length === 0,
        120_000,
      );
  },
  scaled(240_000),
);
