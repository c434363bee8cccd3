/** A voter whose host is restored from its own backup, as virtual machines are. */
import { cp, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { TestCluster, type ClusterState } from "../support/cluster.ts";
import { waitFor } from "../support/daemon.ts";

let cluster: TestCluster;
let backup: string;

beforeAll(async () => {
  backup = await mkdtemp(join(tmpdir(), "tc-backup-"));
  cluster = await TestCluster.make(3);
  for (const index of [0, 1, 2]) {
    await cluster.until(
      index,
      "three voters",
      ({ quorum }) => quorum.voters.length === 3 && !quorum.changing,
    );
  }
});
afterAll(async () => {
  await cluster.remove();
  await rm(backup, { recursive: true, force: true });
});

const node = (index: number) => cluster.node(index);
const makeToken = (index: number) => node(index).request("POST", "/v1/cluster/join-tokens", {});
const madeToken = (index: number) =>
  waitFor("a majority", async () => {
    const response = await makeToken(index);
    return response.status === 201 && response;
  });
const tokens = async (index: number) =>
  ((await cluster.state(index))["tokens"] as { token_id: string }[]).map((one) => one.token_id);

it("acknowledged changes are kept; until then, the nodes that must be up are listed", async () => {
  const copy = { recursive: true, preserveTimestamps: true, force: true };
  const isKept = (path: string) => !path.endsWith(".sock");
  await node(2).stop();
  await cp(node(2).dataDir, backup, { ...copy, filter: isKept });
  await node(2).start();
  // Only a voter that has heard of this start can detect the copy. A shared vote proves that it
  // has.
  await node(0).stop();
  await madeToken(1);
  await node(0).start();
  await cluster.inSync();
  await node(1).stop();
  const made = await madeToken(0);
  await Promise.all([node(0).stop(), node(2).stop()]);
  await rm(node(2).dataDir, { recursive: true });
  await cp(backup, node(2).dataDir, copy);

  await Promise.all([node(1).start(), node(2).start()]);
  const needs =
    "node-2 was restored from an older copy of its disk and votes again once node-0 and node-1 are up";
  const isWarned = ({ warnings }: ClusterState) =>
    warnings.some(({ code, detail }) => code === "voter_restored" && detail === needs);
  for (const index of [1, 2]) {
    // A node that was never heard of counts as up at first.
    const { quorum } = await cluster.until(
      index,
      "the loss of the quorum and its reason",
      (state) => isWarned(state) && !state.quorum.available,
    );
    expect(quorum.note).toContain(needs);
  }
  expect((await node(1).cli(["cluster", "status"])).stdout).toContain(needs);
  expect(await makeToken(1)).toMatchObject({
    status: 503,
    body: { code: "no_quorum", detail: expect.stringContaining(needs) as string },
  });

  await node(0).start();
  await cluster.until(
    1,
    "the voter to be back",
    ({ warnings, quorum }) => warnings.length === 0 && quorum.available,
  );
  await node(0).stop();
  expect(await makeToken(2)).toMatchObject({ status: 201 });
  expect(await tokens(2)).toContain(made.body["token_id"]);
});
