/** The nodes of a cluster have one base snapshot, and get it from each other. */
import { open } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { guestDaemon, joinMember, startWebDaemon } from "../support/guest-daemon.ts";
import { cli } from "../support/web-cluster.ts";
import {
  FILL,
  SOON,
  SUM,
  grownMib,
  listBases,
  makeWeb,
  sh,
  usedMib,
} from "./setup/stored-guests.ts";

const nodes: Record<string, TestDaemon> = {};
let a: TestDaemon;

beforeAll(async () => void (nodes["a"] = a = (await startWebDaemon()).daemon));
afterAll(() => Promise.all(Object.values(nodes).map((node) => node.remove())));

const createNode = async (id: string) =>
  (nodes[id] = await guestDaemon(["--node-id", id, "--p2p-listen", "/ip4/127.0.0.1/tcp/0"]));

async function untilReadyOn(template: string, count: number): Promise<void> {
  const list = async () => (await a.get(`/v1/templates/${template}`))["replicas"] as Row[];
  const countReady = async () => (await list()).filter(({ status }) => status === "READY").length;
  await expect.poll(countReady, SOON).toBe(count);
}

it("nodes fetch, replace, use and repair one base", async () => {
  await makeWeb(a, "first");
  const b = await joinMember(a, await createNode("b"), "b");
  await untilReadyOn("first", 2);
  await expect.poll(() => listBases(a, "b"), SOON).toEqual(await listBases(a, "a"));
  expect(await grownMib(b, () => makeWeb(b, "second"))).toBeLessThan(20);
  expect(b.output).not.toContain("a base snapshot was made");
  expect(await cli(b, "run -q --rm --node b second wget -qO- localhost:8080")).toContain("hello");

  // A node that has booted a base of its own takes the cluster's instead.
  const c = await createNode("c");
  await c.start();
  await makeWeb(c, "alone");
  await cli(c, "tpl delete alone");
  await c.stop();
  await c.start();
  await cli(c, "cluster join --discard", (await cli(a, "cluster token")).trim());
  await untilReadyOn("second", 3);
  await expect.poll(() => listBases(a, "c"), SOON).toEqual(await listBases(a, "a"));
  await expect.poll(() => usedMib(c), SOON).toBeLessThan(1.2 * (await usedMib(a)));

  // A commit and a move cost another node only the guest's changes.

  await cli(a, "run -d --name work --node a first");
  const sum = await sh(a, "work", `${FILL}; ${SUM}`);
  const commit = () => cli(a, "tpl commit work --name committed --wait");
  expect(await grownMib(b, commit)).toBeLessThan(32 + 15);
  expect(await cli(b, `run -q --rm --node b committed ${SUM}`)).toBe(sum);
  await cli(a, "run -d --name mover --node a committed");
  const { body } = await a.request("POST", "/v1/sandboxes/mover/move", { node: "b" });
  expect(body["sent_bytes"], JSON.stringify(body)).toBeLessThan(5 * 1_024 ** 2);
  expect(await sh(b, "mover", SUM)).toBe(sum);

  // A start repairs a damaged base from another node.
  const { template_id } = await a.get("/v1/templates/second");
  const folder = (await a.names("templates")).find((name) => name.startsWith(String(template_id)));
  const path = join(a.dataDir, "templates", String(folder), "memory.base");
  // The kernel's code begins here.
  const [at, garbage] = [16 * 1_024 ** 2, Buffer.alloc(1_024 ** 2, "damage")];
  {
    await using file = await open(path, "r+");
    await file.write(garbage, 0, garbage.length, at);
  }
  expect(await cli(a, "run -q --rm --node a second wget -qO- localhost:8080")).toContain("hello");
  await using file = await open(path);
  const { buffer } = await file.read(Buffer.alloc(garbage.length), 0, garbage.length, at);
  expect(buffer.equals(garbage)).toBe(false);
  expect(await listBases(a, "a")).toEqual(await listBases(a, "b"));
});
