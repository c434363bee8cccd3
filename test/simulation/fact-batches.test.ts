/** What the other members know of a node that starts many sandboxes. */
import { beforeEach, expect, it } from "vitest";
import { LIMITS } from "../../src/domain/index.ts";
import { CONTEXT, CountedCluster } from "./counted-cluster.ts";

/** Enough for a write and its message. */
const AT_ONCE_MS = 30;

let cluster: CountedCluster;
beforeEach(async () => {
  cluster = await CountedCluster.start(3);
});

const findRemote = (id: string) => cluster.daemon(1).state.inventory.findSandboxes(id)[0];
const countRemoteRefs = (templateId = cluster.templateId) =>
  cluster.daemon(1).state.catalog.get("n0", "refs", templateId)?.value?.count;

async function start(request?: Parameters<CountedCluster["run"]>[1], project?: string) {
  const { sandbox_id } = await cluster.finish(cluster.run(0, request, project));
  await cluster.pass(AT_ONCE_MS);
  return sandbox_id;
}

/** Starts 20 sandboxes a second on each node, and deletes each at once. @returns their ids */
function startAndDelete(count: number, nodes = [0]): Promise<string[]> {
  const all = Array.from({ length: count * nodes.length }, async (_, number) => {
    const node = nodes[number % nodes.length]!;
    await cluster.sleep(50 * Math.floor(number / nodes.length));
    const { sandbox_id } = await cluster.run(node);
    await cluster.delete(node, sandbox_id);
    return sandbox_id;
  });
  return cluster.finish(Promise.all(all));
}

/** Makes the node busy, and begins a new batch. @returns a sandbox whose fact waits */
async function startWaiting(project?: string): Promise<string> {
  await startAndDelete(30);
  await cluster.finish(cluster.daemon(0).state.factBatches.publishKeys([await start()]));
  await cluster.pass(AT_ONCE_MS);
  const id = await start({}, project);
  expect(findRemote(id)).toBeUndefined();
  return id;
}

it("publishes a quiet node's sandboxes at once, also soon after the node was busy", async () => {
  expect(findRemote(await start())?.status).toBe("RUNNING");
  await startWaiting();
  await cluster.pass(5_000);
  expect(findRemote(await start())?.status).toBe("RUNNING");
});

it("lists a waiting sandbox at other nodes, and publishes its fact within a second", async () => {
  const id = await startWaiting("free");
  const published = cluster.sleep(LIMITS.factBatchMs);
  const { sandboxes } = cluster.daemon(1).core.services;
  const { items } = await cluster.finish(sandboxes.list({ cluster: true }));
  expect(items.map(({ sandbox_id }) => sandbox_id)).toContain(id);
  await cluster.finish(published);
  expect([findRemote(id)?.status, countRemoteRefs()]).toEqual(["RUNNING", 2]);
});

it("sends few messages, fetches nothing, and gives other nodes every start and deletion", async () => {
  const events = new Map<string, unknown[]>();
  cluster.daemon(1).state.hub.subscribe(({ subject, data }) => {
    events.set(subject, [...(events.get(subject) ?? []), data["status"] ?? "deleted"]);
  });
  await cluster.pass(20_000);
  await startAndDelete(30);
  cluster.network.counts = {};
  const ids = await startAndDelete(200);
  await cluster.pass(LIMITS.factBatchMs + AT_ONCE_MS);
  for (const id of ids) expect(events.get(id)?.join()).toMatch(/^(STARTING,)?RUNNING,deleted$/);
  expect(countRemoteRefs()).toBe(0);
  // Two receivers, for eleven seconds.
  expect(cluster.network.counts["changes"]).toBeLessThan(2 * 11 * 2);
  expect(cluster.network.counts["feed"]).toBeUndefined();
});

it("rarely compares catalogs while the batches of two nodes cross", async () => {
  const onBoth = (count: number) => startAndDelete(count, [0, 2]);
  await cluster.pass(20_000);
  await onBoth(30);
  cluster.network.counts = {};
  await onBoth(200);
  // Only a probe that arrives between two such batches causes a comparison.
  expect(cluster.network.counts["feed"] ?? 0).toBeLessThan(8);
});

it("fetches a batch that was lost", async () => {
  const id = await startWaiting();
  cluster.network.cut("n0", "n1");
  await cluster.pass(LIMITS.factBatchMs + 3_000);
  expect(findRemote(id)?.status).toBe("RUNNING");
});

it.each([
  ["a name", { name: "web" }, undefined],
  ["a chosen id", { sandbox_id: "chosen" }, undefined],
  ["a quota", {}, "limited"],
])("lets a sandbox with %s wait, and knows it when its node dies", async (_, request, project) => {
  cluster = await CountedCluster.start(5);
  const deleted = await startWaiting("limited");
  const id = await start(request, project);
  await cluster.finish(cluster.delete(0, deleted));
  await cluster.pass(AT_ONCE_MS);
  expect(findRemote(id)).toBeUndefined();
  cluster.nodes[0]!.crash();
  await cluster.pass(3_000);
  expect([findRemote(id)?.status, findRemote(deleted)]).toEqual(["RUNNING", undefined]);
  await cluster.finish(cluster.nodes[0]!.start(() => undefined));
  await cluster.pass(3_000);
  await cluster.finish(cluster.delete(0, id));
  await cluster.pass(AT_ONCE_MS);
  expect(findRemote(id)).toBeUndefined();
});

it("publishes a named sandbox at once where a deposit would reach all members", async () => {
  await startWaiting();
  expect(findRemote(await start({ name: "web" }))?.status).toBe("RUNNING");
});

it("keeps the name and the quota of a sandbox whose node has died a moment ago", async () => {
  cluster = await CountedCluster.start(5);
  const { projects } = cluster.daemon(0).core.services;
  await cluster.finish(projects.create({ name: "single", max_sandboxes: 1 }, CONTEXT));
  await startAndDelete(30, [4]);
  await cluster.finish(cluster.run(4, { name: "web" }, "single"));
  await cluster.pass(AT_ONCE_MS);
  expect(findRemote("single/web")).toBeUndefined();
  cluster.nodes[4]!.crash();
  const starts = [cluster.run(0, {}, "single"), cluster.run(1, { name: "web" }, "single")];
  expect(await cluster.finish(Promise.allSettled(starts))).toMatchObject([
    { reason: { code: "quota_exceeded" } },
    { reason: { code: "sandbox_already_exists" } },
  ]);
});

it("publishes a name's deletion before another node gives out that name", async () => {
  cluster = await CountedCluster.start(5);
  await startWaiting();
  const first = await start({ name: "web" });
  await cluster.pass(LIMITS.factBatchMs);
  await startAndDelete(30);
  await cluster.finish(cluster.delete(0, first));
  const { sandbox_id } = await cluster.finish(cluster.run(2, { name: "web" }));
  await cluster.pass(AT_ONCE_MS);
  expect(cluster.daemon(1).state.inventory.findSandboxes("web")).toMatchObject([{ sandbox_id }]);
});

it.each([
  ["a volume", { volumes: [{ name: "data", path: "/data" }] }],
  ["copies", { durable: true }],
])("publishes a sandbox with %s at once, and the waiting facts too", async (_, request) => {
  const { volumes } = cluster.daemon(0).core.services;
  await cluster.finish(volumes.create({ name: "data" }, CONTEXT));
  const waiting = await startWaiting();
  const id = await start(request);
  expect([findRemote(id)?.status, findRemote(waiting)?.status]).toEqual(["RUNNING", "RUNNING"]);
  expect(countRemoteRefs()).toBe(3);
  await cluster.finish(cluster.delete(0, id));
  await cluster.pass(AT_ONCE_MS);
  expect([findRemote(id), countRemoteRefs()]).toEqual([undefined, 2]);
});

it("publishes a pause and a new volume at once", async () => {
  const id = await startWaiting();
  const { sandboxes, volumes } = cluster.daemon(0).core.services;
  await cluster.finish(sandboxes.pause(id, {}, CONTEXT));
  await cluster.pass(AT_ONCE_MS);
  expect(findRemote(id)?.status).toBe("PAUSED");
  await cluster.finish(volumes.create({ name: "data" }, CONTEXT));
  await cluster.pass(AT_ONCE_MS);
  expect(cluster.daemon(1).state.inventory.findVolumes("data")).toHaveLength(1);
});

it("keeps a template whose first sandbox has started just before its node died", async () => {
  const template_id = await cluster.createTemplate();
  await startWaiting();
  await start({ template_id });
  cluster.nodes[0]!.crash();
  await cluster.pass(15_000);
  const { templates } = cluster.daemon(1).core.services;
  await expect(cluster.finish(templates.delete(template_id, {}, CONTEXT))).rejects.toMatchObject({
    code: "template_in_use",
  });
});

it("publishes the waiting facts after a crash", async () => {
  const id = await startWaiting();
  cluster.nodes[0]!.crash();
  await cluster.finish(cluster.nodes[0]!.start(() => undefined));
  await cluster.pass(3_000);
  expect([findRemote(id)?.status, countRemoteRefs()]).toEqual(["RUNNING", 2]);
});

it("publishes the waiting facts when a full disk has space again", async () => {
  const id = await startWaiting();
  cluster.nodes[0]!.disk.fullUntil = cluster.world.now + 2_500;
  await cluster.pass(2_000);
  expect(findRemote(id)).toBeUndefined();
  await cluster.pass(4_000);
  expect([findRemote(id)?.status, countRemoteRefs()]).toEqual(["RUNNING", 2]);
});
