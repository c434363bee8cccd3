/** Volumes with copies on three daemons with real guests, whose nodes die, return and are lost. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { cli, startWebCluster } from "../support/web-cluster.ts";
import { scaled } from "../support/time-scale.ts";

let a: TestDaemon;
let b: TestDaemon;
let c: TestDaemon;
/** A snapshot that all nodes can start. */
let image: string;

beforeAll(async () => {
  [a, b, c] = await startWebCluster();
  await cli(a, "sandbox run web --name first --node a");
  const taken = JSON.parse(await cli(a, "snapshot create first --copies 3 --json")) as Row;
  image = String(taken["snapshot_id"]);
  await cli(a, "sandbox delete first");
});
afterAll(() => Promise.all([a, b, c].map((one) => one.remove())));

const run = (node: TestDaemon, id: string, volume: string) =>
  cli(node, `sandbox run ${image} --id ${id} --volume ${volume}`);
const shell = (node: TestDaemon, id: string, script: string) =>
  cli(node, `sandbox exec ${id} -- sh -c`, script);
const describe = (node: TestDaemon, name: string) => node.get(`/v1/volumes/${name}`);
const awaitCopy = (node: TestDaemon, name: string, wanted: Row) =>
  expect
    .poll(() => describe(node, name), { timeout: scaled(120_000), interval: 250 })
    .toMatchObject(wanted);
const awaitHealth = (node: TestDaemon, id: string, healthy: boolean) =>
  waitFor(
    `${id} to be judged`,
    async () => (await node.get(`/v1/nodes/${id}`))["healthy"] === healthy,
  );

it("recovers a volume in use only on request, and a free volume by itself", async () => {
  await cli(a, "volume create busy --size 32MiB --node a --copies 2");
  expect(await describe(a, "busy")).toMatchObject({ copies: 2, checkpoint: { is_current: true } });
  await run(a, "writer", "busy:/data");
  await shell(a, "writer", "echo early > /data/note");
  await cli(a, "volume snapshot create busy early");
  await shell(a, "writer", "echo late > /data/note; sync");
  // The guest runs on without its daemon.
  await a.kill();
  await awaitHealth(b, "a", false);
  const refused = await b.cli(["sandbox", "run", image, "--volume", "busy:/data"]);
  expect(refused.stderr).toMatch(/may still be in use on a.*volume recover busy --accept-data/s);
  expect(await cli(b, "volume recover busy --accept-data-loss")).toMatch(/^snapshots: early$/m);
  await run(b, "heir", "busy:/data");
  expect(await shell(b, "heir", "cat /data/note")).toBe("early\n");

  await a.start();
  await awaitHealth(b, "a", true);
  await cli(a, "sandbox delete writer");
  await awaitCopy(a, "busy-stale-0", { node_id: "a", snapshots: [{ name: "early" }] });
  await run(a, "rescuer", "busy-stale-0:/data");
  expect(await shell(a, "rescuer", "cat /data/note")).toBe("late\n");
  await cli(a, "sandbox delete rescuer heir");
  await cli(a, "volume delete busy busy-stale-0");
  expect(await a.items("/v1/volumes")).toEqual([]);
  for (const node of [a, b, c]) {
    await waitFor("the copies to go", async () => (await node.names("copies")).length === 0);
  }

  // A volume is free when its node is lost with its folder.
  await cli(b, "volume create data --size 32MiB --node b");
  await run(b, "filler", "data:/data");
  await shell(b, "filler", "echo first > /data/note");
  await cli(a, "volume copies data 2");
  expect(await describe(a, "data")).toMatchObject({ checkpoint: { is_current: false } });
  await cli(a, "volume snapshot create data first");
  await cli(a, "sandbox move filler a");
  await shell(a, "filler", "echo last > /data/note");
  await cli(a, "sandbox delete filler");
  await cli(a, "volume resize data 64MiB");
  await awaitCopy(a, "data", { node_id: "a", checkpoint: { is_current: true } });
  await a.kill();
  await a.remove();

  await run(c, "reader", "data:/data:ro");
  expect(await shell(c, "reader", "cat /data/note")).toBe("last\n");
  await cli(c, "sandbox delete reader");
  const { node_id: owner } = await describe(c, "data");
  const holders = [owner === "b" ? "c" : "b"];
  await awaitCopy(c, "data", { size_bytes: 64 * 1024 ** 2, checkpoint: { holders } });
  await cli(b, "volume snapshot rollback data first");
  await run(b, "again", "data:/data");
  expect(await shell(b, "again", "cat /data/note")).toBe("first\n");
  await cli(b, "volume copies data 1");
  expect(await describe(b, "data")).not.toHaveProperty("copies");
  expect(await b.items("/v1/volumes")).toMatchObject([{ name: "data", node_id: owner }]);
});
