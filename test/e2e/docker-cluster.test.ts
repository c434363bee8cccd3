/** Docker's current clients on three nodes, and Debian's dockerd as the reference. Needs root. */
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { execa } from "execa";
import { afterAll, beforeAll, expect, test } from "vitest";
import { unpackPackages } from "../../scripts/lib/unpacked-packages.mjs";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { BOX, CURRENT_CLIENTS, DockerUser } from "../support/docker.ts";
import { cli, startWebCluster } from "../support/web-cluster.ts";
import { scaled } from "../support/time-scale.ts";

const SEQUENCE = fileURLToPath(new URL("../fixtures/docker-sequence.py", import.meta.url));
const user = new DockerUser();
const { dir, docker, own } = user;
let nodes: TestDaemon[] = [];
let python = "";

beforeAll(async () => {
  [user.program, python] = [join(CURRENT_CLIENTS, "docker"), join(CURRENT_CLIENTS, "python")];
  nodes = await startWebCluster();
  await user.open(nodes[0]!);
}, scaled(600_000));
afterAll(async () => {
  await user.close();
  await Promise.all(nodes.map((node) => node.remove()));
});

/** The packages are only unpacked, because their installation would start a service. */
async function runOnDockerd(): Promise<string> {
  const debian = unpackPackages(["docker.io", "containerd", "runc"]);
  const env = {
    ...user.env,
    DOCKER_HOST: `unix://${dir}/dockerd.sock`,
    PATH: `${debian}/usr/bin:${debian}/usr/sbin:${process.env["PATH"]}`,
  };
  const script =
    "mount -t tmpfs none /run && exec dockerd -H $DOCKER_HOST --data-root /run/data --storage-driver vfs --iptables=false --bridge none";
  const dockerd = execa("unshare", ["-n", "-m", "sh", "-c", script], { env, reject: false });
  try {
    await waitFor(
      "dockerd",
      async () =>
        !(await execa("docker", ["load", "-i", "box.tar"], { env, cwd: dir, reject: false }))
          .failed,
    );
    return (await execa(python, [SEQUENCE, BOX], { env })).stdout;
  } finally {
    dockerd.kill();
    await dockerd;
  }
}

test("responds to a sequence of requests as dockerd does", async () => {
  const expected = await runOnDockerd();
  expect(expected).toContain("wait 4");
  expect((await execa(python, [SEQUENCE, BOX], { env: user.env })).stdout).toBe(expected);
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
  },
);
