/** Hosts that all return with other addresses, as in a cloud. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { TestDaemon, waitFor } from "../support/daemon.ts";
import type { ClusterState } from "../support/cluster.ts";

const WAIT_MS = 90_000;
const nodes: TestDaemon[] = [];
let otherNode: TestDaemon;

/** The addresses are read at each start. */
const listenEnv = { TEMPLATECENTER_P2P_LISTEN: "/ip4/127.0.0.2/tcp/0" };
const make = (name: string) => TestDaemon.make("rootfs", ["--node-id", name], { env: listenEnv });
const readState = async (node: TestDaemon) => (await node.get("/v1/cluster")) as ClusterState;
const getPort = async (node: TestDaemon): Promise<string> => {
  const { addresses } = await readState(node);
  return String(addresses).split("/").at(-1) ?? "";
};
const until = (what: string, predicate: (state: ClusterState) => boolean) =>
  waitFor(
    what,
    async () => {
      const states = await Promise.all(nodes.map((node) => readState(node).catch(() => undefined)));
      return states.every((state) => state !== undefined && predicate(state));
    },
    WAIT_MS,
  );
const isWhole = ({ members, quorum }: ClusterState) =>
  quorum.voters.length === 5 &&
  quorum.available &&
  members.length === 5 &&
  members.every(({ self, connected }) => self === true || connected === true);

const createToken = async (node: TestDaemon) => {
  const { body } = await node.request("POST", "/v1/cluster/join-tokens", { uses: 4 });
  return String(body["token"]);
};

beforeAll(async () => {
  for (let index = 0; index < 5; index++) nodes.push(await make(`node-${index}`));
  otherNode = await make("stranger");
  await Promise.all([...nodes, otherNode].map((node) => node.start()));
  const [first, ...others] = nodes as [TestDaemon, ...TestDaemon[]];
  const token = await createToken(first);
  for (const node of others) {
    expect((await node.request("POST", "/v1/cluster/join", { token })).status).toBe(202);
  }
  await until("five voters", isWhole);
});

afterAll(() => Promise.all([...nodes, otherNode].map((node) => node.remove())));

/** The members find each other again after one connect each, without a quorum and without a restart. */
async function reconnectMembers(): Promise<void> {
  await Promise.all(nodes.map((node) => node.stop()));
  listenEnv.TEMPLATECENTER_P2P_LISTEN = "/ip4/127.0.0.1/tcp/0";
  await Promise.all(nodes.map((node) => node.start()));
  const ports = await Promise.all(nodes.map(getPort));
  await until("the quorum to be lost", ({ quorum }) => !quorum.available);
  const doctor = await nodes[0]?.cli(["doctor"]);
  expect(doctor?.stdout).toContain("templatecenter cluster connect ADDRESS");
  // Only the first node has a majority of the voters then. The others hear of each other from it.
  for (const node of nodes.slice(1)) {
    const found = await node.cli(["cluster", "connect", `localhost:${ports[0]}`]);
    expect(found).toMatchObject({ code: 0, stdout: "connected to node-0\n" });
  }
  await until("all to be connected", isWhole);
  await until("the record to say where they are", ({ members }) =>
    members.every(({ addresses }) => String(addresses).startsWith("/ip4/127.0.0.1/")),
  );
}

/** A connect reports which node responds at an address instead of a member. */
async function connectToWrongNodes(): Promise<void> {
  const connect = (node: TestDaemon | undefined, address: string) =>
    node?.request("POST", "/v1/cluster/connect", { address });
  const [node] = nodes as [TestDaemon];
  expect(await connect(otherNode, "localhost")).toMatchObject({
    status: 409,
    body: { code: "not_clustered" },
  });
  expect(await connect(node, "localhost:1")).toMatchObject({
    status: 503,
    body: { code: "peer_unreachable" },
  });
  expect(await connect(node, `127.0.0.1:${await getPort(node)}`)).toMatchObject({
    status: 503,
    body: { detail: expect.stringContaining("this is the node itself") as string },
  });
  await createToken(otherNode);
  expect(await connect(node, `127.0.0.2:${await getPort(otherNode)}`)).toMatchObject({
    status: 409,
    body: { code: "cluster_mismatch" },
  });
  const [removed] = nodes.slice(-1) as [TestDaemon];
  expect((await node.request("DELETE", "/v1/nodes/node-4")).status).toBe(204);
  expect(await connect(node, `localhost:${await getPort(removed)}`)).toMatchObject({
    status: 403,
    body: { code: "not_a_member" },
  });
}

it("`cluster connect` reunites members with new addresses, and says why an address is wrong", async () => {
  await reconnectMembers();
  await connectToWrongNodes();
});
