/** Starts the three members that a released commit left, with the present daemon at other paths. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import type { Release } from "../../scripts/lib/released.mjs";
import type { ClusterState } from "../support/cluster.ts";
import { TestDaemon, waitFor } from "../support/daemon.ts";
import { filesBelow, projectOnto, releasedLists, unpackReleased } from "../support/released.ts";
import { PrivateLoopback } from "./private-loopback.ts";
import { THREE_TOKENS } from "./three-tokens.ts";

type Members = readonly [TestDaemon, TestDaemon, TestDaemon];

/** Starts the members a, b and c, which listen for each other from `firstPort` on. */
async function startMembers(release: Release, firstPort: number) {
  const dir = await mkdtemp(join(tmpdir(), "tc-members-"));
  await unpackReleased(release, "three", dir);
  const files = filesBelow(dir);
  const loopback = await PrivateLoopback.create();
  const member = (name: string, port: number) => {
    const listen = ["--p2p-listen", `/ip4/127.0.0.1/tcp/${port}`, "--swarm-port", "off"];
    const around = { dataDir: join(dir, name), namespace: loopback.namespace };
    return TestDaemon.make("rootfs", ["--node-id", name, ...listen], around);
  };
  const nodes: Members = [
    await member("a", firstPort),
    await member("b", firstPort + 1),
    await member("c", firstPort + 2),
  ];
  onTestFinished(async () => {
    await Promise.all(nodes.map((node) => node.remove()));
    await Promise.all([loopback.remove(), rm(dir, { recursive: true, force: true })]);
  });
  await Promise.all(nodes.map((node) => node.start()));
  return { release, dir, files, loopback, nodes };
}

/** Checks that the members agree, have lost no record or file, and accept a change. */
async function expectCompleteCluster(cluster: Awaited<ReturnType<typeof startMembers>>) {
  const { release, dir, files, nodes } = cluster;
  await waitFor("all to agree", async () => {
    const states = await Promise.all(nodes.map((node) => node.get("/v1/cluster")));
    return (states as ClusterState[]).every(
      ({ quorum, members }) =>
        quorum.available &&
        quorum.voters.length === 3 &&
        members.every(({ self, in_sync }) => self === true || in_sync === true),
    );
  });
  const then = releasedLists(release, "three");
  for (const node of nodes) {
    for (const [kind, items] of Object.entries(then)) {
      expect(projectOnto(items, await node.items(`/v1/${kind}`)), kind).toEqual(items);
    }
    // A deleted template stays deleted.
    expect(await node.items("/v1/templates")).toHaveLength(then["templates"]!.length);
    expect((await node.request("POST", "/v1/gc")).status).toBe(200);
  }
  expect(filesBelow(dir)).toEqual(expect.arrayContaining(files));
  const { template_id } = then["templates"]!.find(({ status }) => status === "READY")!;
  expect((await nodes[0].request("PUT", "/v1/tags/next", { template_id })).status).toBe(200);
}

it("members of b0686d1 form their cluster again at new ports, with all their data", async () => {
  const cluster = await startMembers("b0686d1", 7_401);
  for (const node of cluster.nodes.slice(1)) {
    expect(await node.cli(["cluster", "connect", "127.0.0.1:7401"])).toMatchObject({ code: 0 });
  }
  await expectCompleteCluster(cluster);
});

it("members of f9e846cc find each other by themselves, with their data and tokens", async () => {
  const cluster = await startMembers("f9e846cc", 23_011);
  await expectCompleteCluster(cluster);
  const { admin, read, revoked } = THREE_TOKENS;
  for (const node of cluster.nodes) {
    const responses = [admin, read, revoked, undefined].map((token) =>
      cluster.loopback.request("GET", `${node.url}/v1/tokens`, token),
    );
    expect((await Promise.all(responses)).map(({ status }) => status)).toEqual([
      200, 403, 401, 401,
    ]);
  }
});
