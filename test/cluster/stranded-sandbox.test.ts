/** How a cluster lists a durable sandbox that no other node can take over. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { TemplateCluster } from "../support/template-cluster.ts";

let own: TemplateCluster;

beforeAll(async () => {
  own = await TemplateCluster.make();
  await own.makeImage("small");
});
afterAll(() => own.remove());

const cli = (line: string) => own.node(0).cli(line.split(" "));

describe("a durable sandbox of a template that is limited to its node", () => {
  it("is not listed as one that continues elsewhere when its node is lost", async () => {
    const { template_id } = await own.build(0, "small", { distribution_scope: ["node-1"] });
    await own.cluster.inSync();
    await cli(`sandbox run ${template_id} --name stranded --durable`);
    expect(await cli("sandbox pause stranded")).toMatchObject({ code: 0 });
    await own.cluster.inSync();
    await own.node(1).kill();
    const listed = await own.node(0).items("/v1/sandboxes?cluster=true");
    const note = listed.find(({ name }) => name === "stranded")?.["note"];
    expect(note).toContain("it was PAUSED; it cannot continue on another node: its template");
  });
});
