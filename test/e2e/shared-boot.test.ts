/** One node starts a template's image, and the others fetch its memory. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { waitFor, type Row } from "../support/daemon.ts";
import { GuestPair } from "../support/guest-pair.ts";
import { runShell } from "../support/guest-shell.ts";
import { scaled } from "../support/time-scale.ts";

const MOUNTED_AT = "busybox dmesg | busybox grep -m 1 'EXT4-fs (vda): mounted'";
const MIB = 1024 ** 2;
let pair: GuestPair;
let template_id: string;

beforeAll(async () => {
  pair = await GuestPair.make(() => ({}), 3);
  template_id = await pair.template("web", [0, 1, 2]);
});
afterAll(() => pair.remove());

/** Counts the guests that the nodes' sandboxes continue, by the time at which each has mounted its image. */
async function countGuests(): Promise<number> {
  const guests = new Set<string>();
  for (const node of pair.nodes) {
    const { body } = await node.request("POST", "/v1/sandboxes", { template_id, node: "self" });
    const id = String(body["sandbox_id"]);
    guests.add(await runShell(node, id, MOUNTED_AT));
    await node.request("DELETE", `/v1/sandboxes/${id}`);
  }
  return guests.size;
}

async function expectOnlyTheImage(): Promise<void> {
  for (const node of pair.nodes) {
    const count = async () => [
      (await node.items("/v1/artifacts")).length,
      (await node.names("artifacts/sha256")).length,
    ];
    await expect.poll(count, { timeout: scaled(60_000), interval: 200 }).toEqual([1, 1]);
  }
}

async function redo(request: Row): Promise<void> {
  const { body } = await pair.node(0).request("POST", `/v1/templates/${template_id}/redo`, request);
  const job = await pair.node(0).ended(String(body["job_id"]));
  expect(job).toMatchObject({ status: "READY" });
}

it("starts an image once for all nodes, and makes no artifact of its memory", async () => {
  await expectOnlyTheImage();
  expect(await countGuests()).toBe(1);
});

it("sends only a layer in the first move of a sandbox", async () => {
  const node = pair.node(1);
  const wanted = { template_id, node: "self", name: "box" };
  expect((await node.request("POST", "/v1/sandboxes", wanted)).status).toBe(201);
  const target = { node: GuestPair.nodeId(2) };
  const { body } = await node.request("POST", "/v1/sandboxes/box/move", target);
  expect(body["sent_bytes"], JSON.stringify(body)).toBeLessThan(5 * MIB);

  await node.request("DELETE", "/v1/sandboxes/box");
});

it("lets a node start the image in a redo of that node, and starts it once in a redo of all", async () => {
  await redo({ distribution_scope: [GuestPair.nodeId(1)], memory_only: true });
  expect(await countGuests()).toBe(2);
  await redo({ memory_only: true });
  expect(await countGuests()).toBe(1);
  await expectOnlyTheImage();
});

it("gives the memory to a node that has lost its replica", async () => {
  const node = pair.node(2);
  await node.stop();
  await rm(join(node.dataDir, "templates"), { recursive: true });
  await node.start();
  await waitFor("the replica", async () => {
    const wanted = { template_id, node: "self", name: "probe" };
    return (await node.request("POST", "/v1/sandboxes", wanted)).status === 201;
  });
  await node.request("DELETE", "/v1/sandboxes/probe");
  expect(await countGuests()).toBe(1);
  await expectOnlyTheImage();
});
