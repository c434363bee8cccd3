/** What a member learns from a real daemon that collects the facts of its sandboxes. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { TemplateCluster } from "../support/template-cluster.ts";

let own: TemplateCluster;

beforeAll(async () => {
  own = await TemplateCluster.make([], 2);
  await own.makeImage("small");
});
afterAll(() => own.remove());

it("knows every sandbox of a node that is stopped right after many starts", async () => {
  const { template_id } = await own.build(0, "small");
  await own.cluster.inSync();
  const start = async () => {
    const request = { template_id, node: "self" };
    const { status, body } = await own.node(1).request("POST", "/v1/sandboxes", request);
    expect(status, JSON.stringify(body)).toBe(201);
    return String(body["sandbox_id"]);
  };
  const ids: string[] = [];
  while (ids.length < 60) ids.push(...(await Promise.all(Array.from({ length: 10 }, start))));
  await own.node(1).stop();
  const list = async () => {
    const items = await own.node(0).items("/v1/sandboxes?cluster=true&limit=100");
    return items.flatMap((one) => (one["status"] === "RUNNING" ? String(one["sandbox_id"]) : []));
  };
  await expect.poll(async () => (await list()).sort()).toEqual(ids.sort());
});
