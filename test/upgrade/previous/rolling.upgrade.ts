/** Takes three nodes under load from the previous release to this one, one node at a time. */
import { afterEach, beforeEach, expect, it, onTestFinished } from "vitest";
import type { Row, TestDaemon } from "../../support/daemon.ts";
import { Fleet, finished, must } from "../fleet.ts";
import { Load } from "./load.ts";

/** Versions of the three nodes after each restart: 1 is the present one. */
const MIXES = ["100", "110", "111"];

let fleet: Fleet;
let base = "";

beforeEach(async () => {
  fleet = await Fleet.make();
  const [first] = await fleet.addVoters();
  base = await finished(first, await first.submit(await fleet.request("base")));
  await fleet.agree();
});

afterEach(() => fleet.remove());

async function listed(node: TestDaemon, list: string, field: string): Promise<unknown[]> {
  const found: unknown[] = [];
  for (let query = ""; ;) {
    const page = await node.get(`/v1/${list}${query}`);
    found.push(...(page["items"] as Row[]).map((item) => item[field]));
    const token = page["next_token"] as string | undefined;
    if (!token) return found;
    query = `?next_token=${encodeURIComponent(token)}`;
  }
}

it("fails no resolve and loses no record, job or sandbox in any mix", async () => {
  const { nodes } = fleet;
  const load = new Load(base);
  onTestFinished(() => load.remove(nodes));
  for (const [index, node] of nodes.entries()) {
    await must(node, "POST", "/v1/sandboxes", { template_id: base, sandbox_id: `sb-${index}` });
  }
  nodes.forEach((node) => load.add(node));
  const templates = [base];
  const snapshots: unknown[] = [];
  for (const [step, mix] of MIXES.entries()) {
    const before = MIXES[step - 1] ?? "000";
    const index = nodes.findIndex((_, at) => mix[at] !== before[at]);
    const [node, other] = [nodes[index]!, nodes[(index + 1) % 3]!];
    const job = await node.submit(await fleet.request(`step-${step}`));
    await load.remove([node]);
    expect((await node.stop()).code).toBe(0);
    await load.progress();
    await fleet.restart(node, "present");
    load.add(node);
    templates.push(await finished(other, job));
    await fleet.agree();
    const taken = await must(other, "POST", `/v1/sandboxes/sb-${index}/snapshots`, {});
    snapshots.push(taken["snapshot_id"]);
    if (step % 2 === 1) await must(node, "DELETE", `/v1/templates/${templates.splice(-2, 1)[0]}`);
    await must(other, "POST", "/v1/gc", {});
    expect(load.failures, mix).toEqual([]);
    console.log(`mix ${mix}: ${JSON.stringify(load.counts)}`);
  }
  await load.remove(nodes);
  await fleet.agree();
  for (const [index, node] of nodes.entries()) {
    expect(await listed(node, "tags", "name")).toEqual(expect.arrayContaining(load.tags));
    expect(new Set(await listed(node, "snapshots", "snapshot_id"))).toEqual(new Set(snapshots));
    const known = async () => new Set(await listed(node, "templates", "template_id"));
    await expect.poll(known).toEqual(new Set([...templates, ...snapshots]));
    for (const template_id of templates) await must(node, "POST", "/v1/resolve", { template_id });
    expect(await node.get(`/v1/sandboxes/sb-${index}`)).toMatchObject({ status: "RUNNING" });
    expect(await node.items("/v1/cluster/refused")).toEqual([]);
  }
  expect([...load.failures, ...fleet.complaints()]).toEqual([]);

  // The records may now have forms that the previous release would misread.
  const { token } = await must(nodes[0]!, "POST", "/v1/cluster/join-tokens", {});
  const late = await fleet.start("exec", "released");
  await expect(must(late, "POST", "/v1/cluster/join", { token })).rejects.toThrow(
    "joining an upgraded cluster needs 0.6.0: upgrade n3",
  );
});
