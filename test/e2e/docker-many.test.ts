/** A hundred containers on three nodes. */
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type TestDaemon } from "../support/daemon.ts";
import { BOX, CURRENT_CLIENTS, DockerUser } from "../support/docker.ts";
import { cli, startWebCluster } from "../support/web-cluster.ts";
import { scaled } from "../support/time-scale.ts";

const user = new DockerUser();
const { docker } = user;
let nodes: TestDaemon[] = [];

beforeAll(async () => {
  user.program = join(CURRENT_CLIENTS, "docker");
  nodes = await startWebCluster();
  await user.open(nodes[0]!);
}, scaled(600_000));
afterAll(async () => {
  await user.close();
  await Promise.all(nodes.map((node) => node.remove()));
});

test(
  "100 containers that start at once spread over three nodes",
  { timeout: scaled(600_000) },
  async () => {
    const ids = await Promise.all(Array.from({ length: 100 }, () => docker(`run -d ${BOX}`)));
    expect((await docker("ps -q --no-trunc")).split("\n").sort()).toEqual(ids.sort());
    for (const node of nodes)
      expect(
        (JSON.parse(await cli(node, "sandbox list --json")) as { items: object[] }).items.length,
      ).toBeGreaterThanOrEqual(20);
    await docker("rm -f", ...ids);
  },
);
