/** Snapshots of real guests with a number of copies, on three daemons of which one is lost. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { cli, startWebCluster } from "../support/web-cluster.ts";

let a: TestDaemon;
let b: TestDaemon;
let c: TestDaemon;

beforeAll(async () => {
  [a, b, c] = await startWebCluster(["--on-demand-repair-after", "2s"]);
});
afterAll(() => Promise.all([a, b, c].map((one) => one.remove())));

async function listHolders(node: TestDaemon, id: string): Promise<unknown[]> {
  const replicas = (await node.get(`/v1/snapshots/${id}`))["replicas"] as Row[];
  return replicas.flatMap(({ node_id, status }) => (status === "READY" ? [node_id] : [])).sort();
}

const take = async (node: TestDaemon, options = ""): Promise<Row> =>
  JSON.parse(await cli(node, `snapshot create box --json${options}`)) as Row;

it("copies a snapshot off a node that is emptied, and replaces the copy of a node that is lost", async () => {
  await cli(a, "sandbox run web --name box --node a");
  const id = String((await take(a))["snapshot_id"]);
  await cli(a, "sandbox delete box");
  for (const node of ["b", "c"]) await cli(a, `cluster drain ${node}`);
  const refused = await a.cli(["cluster", "drain", "a", "--move"]);
  expect(refused.code).not.toBe(0);
  expect(refused.stderr).toContain(`only a has the snapshot ${id}: node b is drained; node c is`);
  await cli(a, "cluster undrain c");
  await cli(a, "cluster drain a --move");
  expect(await listHolders(a, id)).toEqual(["a", "c"]);
  for (const node of ["a", "b"]) await cli(a, `cluster undrain ${node}`);
  expect(await cli(a, `snapshot copies ${id} 5`)).toMatch(/^nodes: a, b, c$/m);
  expect(await cli(a, `snapshot info ${id}`)).toMatch(/^copies: 5$/m);
  await cli(a, `snapshot delete ${id}`);

  // A node is lost with its folder.
  await cli(a, "sandbox run web --name box --node a");
  const script = "echo kept > /dev/shm/note; sleep 9999 >/dev/null 2>&1 &";
  await cli(a, "sandbox exec box -- sh -c", script);
  const taken = await take(b, " --copies 2");
  const keptId = String(taken["snapshot_id"]);
  expect(taken["nodes"]).toEqual(["a", expect.stringMatching(/^[bc]$/)]);
  await cli(a, "sandbox delete box");
  await a.kill();
  await a.remove();
  await waitFor("a third copy", async () => (await listHolders(b, keptId)).length === 3);
  const third = (taken["nodes"] as string[]).includes("b") ? c : b;
  await cli(third, `sandbox run ${keptId} --name again --node self`);
  const check = "cat /dev/shm/note; pidof sleep | wc -w";
  expect(await cli(third, "sandbox exec again -- sh -c", check)).toBe("kept\n1\n");
});
