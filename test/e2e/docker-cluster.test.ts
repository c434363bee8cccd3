/** Docker's current client on three nodes. */
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type Row, type TestDaemon } from "../support/daemon.ts";
import { BOX, CURRENT_CLIENTS, DockerUser } from "../support/docker.ts";
import { cli, startWebCluster } from "../support/web-cluster.ts";
import { scaled } from "../support/time-scale.ts";

const user = new DockerUser();
const { docker, own } = user;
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

test("a published port follows its container to another node", async () => {
  await docker(`run -d --name site -p 80 ${BOX} httpd -f -h /data`);
  const url = `http://${await docker("port site 80")}/`;
  const from = (await own("inspect -f {{.node_id}} site")).trim();
  await cli(nodes[0]!, `sandbox move acme/site ${from === "b" ? "c" : "b"}`);
  expect(await (await fetch(url)).text()).toBe("from the image\n");
  await docker("rm -f site");
});

test("a wait and lookups at a third node follow a container through its moves", async () => {
  await docker(`run -d --name roaming ${BOX}`);
  const waiting = await user.start("wait roaming");
  const from = (await own("inspect -f {{.node_id}} roaming")).trim();
  for (const node_id of from === "b" ? ["c", "b", "c"] : ["b", "c", "b"]) {
    const move = { hasEnded: false };
    const moving = cli(nodes[0]!, `sandbox move acme/roaming ${node_id}`).finally(
      () => (move.hasEnded = true),
    );
    while (!move.hasEnded) await user.call("GET", "/sandboxes/roaming");
    await moving;
  }
  await docker("rm -f roaming");
  expect(await waiting.ended).toMatchObject({ code: 0, stdout: "137\n" });
});

test("containers that start at once are listed, and each node describes its own", async () => {
  const ids = await Promise.all(Array.from({ length: 6 }, () => docker(`run -d ${BOX}`)));
  expect((await docker("ps -q --no-trunc")).split("\n").sort()).toEqual(ids.sort());
  const { items } = (await user.call("GET", "/sandboxes?cluster=true")) as { items: Row[] };
  const all = items.map(({ sandbox_id }) => sandbox_id).join();
  for (const node of ["a", "b", "c"]) {
    expect(await user.call("GET", `/nodes/${node}/sandbox-configs?ids=${all},unknown`)).toEqual({
      items: items
        .filter(({ node_id }) => node_id === node)
        .map(({ sandbox_id }) => ({
          sandbox_id,
          config: expect.objectContaining({ client_data: expect.stringContaining(BOX) }),
        })),
    });
  }
  await docker("rm -f", ...ids);
});
