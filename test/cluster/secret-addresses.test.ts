/** Hosts in network namespaces that know each other by one name, whose addresses change. */
import { execFileSync } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { TestCluster } from "../support/cluster.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { formed, launch, newSecret, waitsFor, writeSecret } from "../support/secret-site.ts";

const NAME = "nodes.cluster.test";
let dir: string;
let cluster: TestCluster;
let clusterId: string;

/** Gives the name these addresses. The hosts see the same file, so it is changed in place. */
const publish = (addresses: readonly string[]) =>
  writeFile(join(dir, "hosts"), addresses.map((address) => `${address} ${NAME}\n`).join(""));

const listenAt = (address: string) => ["--p2p-listen", `/ip4/${address}/tcp/7331`];
const movedAddress = (index: number) => `10.77.0.${index + 101}`;

async function addHost(): Promise<TestDaemon> {
  const node = cluster.node(await cluster.addStopped());
  for (const name of ["hosts", "host.conf", "nsswitch.conf"])
    node.mounts[`/etc/${name}`] = join(dir, name);
  return node;
}

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-names-"));
  await writeFile(join(dir, "host.conf"), "multi on\n");
  await writeFile(join(dir, "nsswitch.conf"), "passwd: files\nhosts: files\n");
  await publish([]);
  const file = await writeSecret(join(dir, "secret"), newSecret());
  cluster = TestCluster.empty([
    "--cluster-secret-file",
    file,
    "--peers",
    NAME,
    "--bootstrap-expect",
    "3",
  ]);
});

afterAll(async () => {
  await cluster.remove();
  await rm(dir, { recursive: true, force: true });
});

/** Nodes form a cluster once their name has enough addresses. */
async function formCluster(): Promise<void> {
  const nodes = [await addHost(), await addHost(), await addHost()];
  await Promise.all(nodes.map((node) => launch(node)));
  await waitsFor(nodes[0]!, `${NAME} (the name has no address)`);
  await publish([0, 1].map((index) => TestCluster.address(index)));
  await waitsFor(nodes[0]!, "3 nodes, of which peers leads to 2");
  await publish([...[0, 1, 2].map((index) => TestCluster.address(index)), "fd00::1"]);
  clusterId = await formed(nodes);
}

/** Members find each other when all addresses have changed. */
async function changeAddresses(): Promise<void> {
  const { nodes } = cluster;
  await Promise.all(nodes.map((node) => node.stop()));
  for (const index of nodes.keys()) {
    const input = `address flush dev eth0\naddress add ${movedAddress(index)}/24 dev eth0\n`;
    execFileSync("ip", ["-n", cluster.namespace(index), "-batch", "-"], { input });
  }
  await publish([0, 1, 2].map(movedAddress));
  await Promise.all(nodes.map((node, index) => launch(node, listenAt(movedAddress(index)))));
  expect(await formed(nodes)).toBe(clusterId);
}

it("nodes find each other by one name, also after their addresses have changed", async () => {
  await formCluster();
  await changeAddresses();
});
