/**
 * Tests access tokens and the audit trail with three real daemons, each reached over TCP on
 * loopback.
 */
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { AuditEntry, AuditReport, CreatedAccessToken } from "../../src/domain/index.ts";
import { openCatalog } from "../../src/storage/index.ts";
import type { ClusterState } from "../support/cluster.ts";
import { TestDaemon, waitFor } from "../support/daemon.ts";
import { realClock, recordedLog } from "../support/storage.ts";

const NAMES = ["a", "b", "c"];
const nodes: TestDaemon[] = [];
const node = (at: number) => nodes[at]!;

const cli = async (at: number, line: string): Promise<string> => {
  const { code, stdout, stderr } = await node(at).cli(line.split(" "));
  if (code !== 0) throw new Error(`${line}: ${code} ${stderr}`);
  return stdout;
};
const make = async (at: number, line: string) =>
  JSON.parse(await cli(at, `token create ${line} --json`)) as CreatedAccessToken;
const status = async (at: number, token = "", path = "/v1/templates", method = "GET") => {
  const headers = token === "" ? {} : { authorization: `Bearer ${token}` };
  const response = await node(at).fetch(node(at).url, path, { method, headers });
  await response.text();
  return response.status;
};
/** Waits at most a second, the time in which every node has to know. */
const everywhere = (what: string, of: (at: number) => Promise<boolean>) =>
  waitFor(what, async () => (await Promise.all([0, 1, 2].map(of))).every(Boolean), 1_000);

beforeAll(async () => {
  for (const name of NAMES) {
    const listen = ["--p2p-listen", "/ip4/127.0.0.1/tcp/0", "--swarm-port", "off"];
    nodes.push(await TestDaemon.make("rootfs", ["--node-id", name, ...listen]));
  }
  await Promise.all(nodes.map((one) => one.start()));
  const token = (await cli(0, "cluster token --uses 2")).trim();
  for (const at of [1, 2]) await cli(at, `cluster join ${token}`);
  await waitFor("a cluster of three voters", async () => {
    const states = await Promise.all(
      nodes.map((one) => one.get("/v1/cluster").catch(() => undefined)),
    );
    return (states as (ClusterState | undefined)[]).every(
      (state) =>
        state?.quorum.voters.length === 3 &&
        state.members.every(({ self, in_sync }) => self === true || in_sync === true),
    );
  });
});
afterAll(async () => {
  await Promise.all(nodes.map((one) => one.remove()));
});

/** A token is known at every node within a second, and so is its end. */
async function createAndRevokeToken(): Promise<void> {
  expect(await status(1)).toBe(200);
  const { token, note } = await make(0, "--role read --name ci");
  expect(note).toContain("this is the first token");
  await everywhere("the token at all nodes", async (at) => (await status(at, token)) === 200);
  await everywhere("requests without one to be refused", async (at) => (await status(at)) === 401);
  expect(await status(2, token, "/v1/gc", "POST")).toBe(403);
  await cli(1, "token revoke ci");
  await everywhere("the end of the token", async (at) => (await status(at, token)) === 401);
}

/** The audit trail of all nodes is searched at any of them. */
async function searchAuditTrail(): Promise<void> {
  const search = async (line: string) => {
    const { items } = JSON.parse(await cli(0, `audit ${line} --json`)) as { items: AuditEntry[] };
    return items.map(({ node_id, actor, action, result }) => [node_id, actor, action, result]);
  };
  expect(await search("--action /v1/tokens")).toEqual([
    ["a", "socket", "POST /v1/tokens", "ok"],
    ["b", "socket", "DELETE /v1/tokens/{id}", "ok"],
  ]);
  expect(await search("--actor token:ci --node c")).toEqual([
    ["c", "token:ci", "POST /v1/gc", "forbidden"],
  ]);
}

/** A trail that was cut at its end is found out by what other nodes have noted. */
async function cutAuditTrail(): Promise<void> {
  const report = async () =>
    JSON.parse((await node(0).cli(["audit", "verify", "--json"])).stdout) as AuditReport;
  const ofC = async () => (await report()).nodes.find(({ node_id }) => node_id === "c");
  await waitFor("others to note the trail", async () => ((await ofC())?.witnessed ?? 0) > 0);
  expect((await report()).intact).toBe(true);
  await node(2).stop();
  const dir = join(node(2).dataDir, "catalog");
  const catalog = await openCatalog({ dir, log: recordedLog(), clock: realClock });
  const keys: string[] = [];
  for await (const [key] of catalog.table("audit").range()) keys.push(key);
  for (const key of keys) await catalog.table("audit").delete(key);
  await catalog.close();
  await node(2).start();
  const broken = await waitFor("node c to answer", ofC);
  expect(broken).toMatchObject({ intact: false, sequence: 1 });
  expect((await node(0).cli(["audit", "verify"])).code).toBe(1);
}

/** A node that is cut off goes on with the tokens that it knows. */
async function useTokenWithoutQuorum(): Promise<void> {
  const { token } = await make(0, "--role write --name kept");
  await everywhere("the token at all nodes", async (at) => (await status(at, token)) === 200);
  await Promise.all([node(1).kill(), node(2).kill()]);
  expect(await status(0, token)).toBe(200);
  const refused = await node(0).cli(["token", "create", "--role", "read"]);
  expect([refused.code, refused.stderr]).toEqual([75, expect.stringContaining("voters")]);
  expect(await status(0, token)).toBe(200);
}

test("all nodes enforce a token, audit its use, and keep it without a quorum", async () => {
  await createAndRevokeToken();
  await searchAuditTrail();
  await cutAuditTrail();
  await useTokenWithoutQuorum();
});
