/** Volumes and their sandboxes on three daemons with real guests: moves, drains and deletions. */
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { cli, startWebCluster } from "../support/web-cluster.ts";

let a: TestDaemon;
let b: TestDaemon;
let c: TestDaemon;

beforeAll(async () => {
  [a, b, c] = await startWebCluster();
  await cli(a, "tpl redo web --node b --node c");
});
afterAll(() => Promise.all([a, b, c].map((one) => one.remove())));

const append = (id: string) =>
  cli(a, `sandbox exec ${id} -- sh -c`, `echo -n ${id}, >> /data/note; cat /data/note`);
const findNode = async (path: string) => String((await a.get(`/v1/${path}`))["node_id"]);
const remove = async (path: string) => (await a.request("DELETE", `/v1/volumes/${path}`)).body;
const IN_USE = { code: "volume_in_use" };

async function share(sandbox_id: string, name: string): Promise<void> {
  const body = { template_id: "web", sandbox_id, mounts: [{ name, path: "/data" }] };
  expect(await a.request("POST", "/v1/sandboxes", body)).toMatchObject({ status: 201 });
}

it("drains stopped sandboxes with their volume, which then follows each start", async () => {
  await cli(a, "volume create data --size 32MiB --node a");
  for (const id of ["one", "two"]) {
    await cli(a, `sandbox run web --id ${id} --volume data:/data`);
    await append(id);
    await cli(a, `stop -t 0 ${id}`);
  }
  await cli(a, "cluster drain a --move");
  const home = await findNode("volumes/data");
  expect([await findNode("sandboxes/one"), await findNode("sandboxes/two")]).toEqual([home, home]);
  await cli(a, "cluster undrain a");

  await cli(a, "sandbox move two a");
  expect(await findNode("volumes/data")).toBe("a");
  await cli(a, `cluster drain ${home}`);
  await cli(a, "start one");
  await cli(a, `cluster undrain ${home}`);
  expect(await append("one")).toBe("one,two,one,");
  expect((await a.request("POST", "/v1/sandboxes/two/start", {})).body).toMatchObject(IN_USE);

  await cli(a, "sandbox delete one");
  expect(await cli(c, "volume info data")).toMatch(/^needed_by: +two \(STOPPED on a\)$/m);
  for (const query of ["", "?if_unused=true"])
    expect(await remove(`data${query}`)).toMatchObject(IN_USE);
  await cli(a, "volume delete --force data");
  await cli(a, "sandbox delete two");
});

it("drains running sandboxes that share a volume to one node", async () => {
  await cli(a, "volume create shared --size 32MiB --node a");
  for (const id of ["holder", "served"]) {
    await share(id, "shared");
    await append(id);
  }
  const forked = await a.request("POST", "/v1/sandboxes/served/fork", {});
  expect(forked.body).toMatchObject({ code: "sandbox_has_volumes" });
  await cli(a, "cluster drain a --move");
  const home = await findNode("volumes/shared");
  for (const id of ["holder", "served"]) expect(await findNode(`sandboxes/${id}`)).toBe(home);
  expect(await append("served")).toBe("holder,served,served,");
  await cli(a, "cluster undrain a");

  // From here on a temporary guest has the disk.
  await cli(a, "sandbox delete holder");
  await append("served");
  await cli(a, `cluster drain ${home} --move`);
  expect(await findNode("volumes/shared")).toBe(await findNode("sandboxes/served"));
  expect(await append("served")).toBe("holder,served,served,served,served,");
  await cli(a, `cluster undrain ${home}`);
  await cli(a, "sandbox delete served");
  await cli(a, "volume delete --if-unused shared");
});

it("keeps a volume for a sandbox of another node, also while that node is down", async () => {
  for (const name of ["kept", "spare"]) await cli(a, `volume create ${name} --size 32MiB --node a`);
  await cli(a, "volume snapshot create kept empty");
  const rollBack = () => a.request("POST", "/v1/volumes/kept/rollback", { snapshot: "empty" });
  await share("first", "kept");
  await share("far", "kept");
  await cli(a, "sandbox move far c");
  await cli(a, "sandbox delete first");
  expect(await append("far")).toBe("far,");
  expect((await rollBack()).body).toMatchObject(IN_USE);
  await cli(a, "stop -t 0 far");
  expect(await rollBack()).toMatchObject({ status: 200, body: { node_id: "a" } });
  expect(await remove("kept")).toMatchObject(IN_USE);

  await c.kill();
  onTestFinished(async () => {
    await c.start();
    await waitFor("c to be up", async () => (await a.get("/v1/nodes/c"))["healthy"] === true);
    await cli(a, "sandbox delete far");
  });
  await waitFor("c to be down", async () => (await a.get("/v1/nodes/c"))["healthy"] === false);
  expect(await a.get("/v1/volumes/kept")).toMatchObject({
    needed_by: [{ sandbox_id: "far", node_id: "c", shared: true, unreachable: true }],
  });
  expect(await remove("kept")).toMatchObject(IN_USE);
  expect((await rollBack()).body).toMatchObject(IN_USE);
  await cli(a, "volume delete --if-unused spare");
});
