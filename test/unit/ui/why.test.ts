/** Tests how the page shows the reports of `why` and the list of users. */
import type { Hono } from "hono";
import { expect, test } from "vitest";
import { AppError } from "../../../src/domain/index.ts";
import { nodeWhy, notReady } from "../../../src/ui/models/replicas.ts";
import { aTemplate, aTemplateWhy, aWhy } from "../../support/fake-http-service.ts";
import { createUiApp, tplId } from "../../support/ui-site.ts";

const HTML = { headers: { accept: "text/html" } };
/** Returns the text of a page without its tags. */
async function readText(app: Pick<Hono, "request">, path: string): Promise<string> {
  const response = await app.request(path, HTML);
  const main = /<main[\s\S]*<\/main>/.exec(await response.text())?.[0] ?? "";
  return main.replace(/<[^>]+>/g, " ").replace(/\s+/g, " ");
}

test("an artifact names its references and the nodes that have it", async () => {
  const { app } = createUiApp();
  const text = await readText(app, "/ui/artifacts/rfs-1");
  expect(text).toContain("It is still here: used: 1 reference.");
  expect(text).toMatch(/template tpl-1 Ready made from it/);
  expect(text).toMatch(/node-a complete tpl-1 1: sb-1/);
  const packages = await app.request("/ui/artifacts/rfs-1/packages");
  expect(await packages.json()).toMatchObject({ spdxVersion: "SPDX-2.3" });
  expect((await app.request("/ui/artifacts/none", HTML)).status).toBe(404);
});

test("an artifact with hundreds of users names the first ones and counts the rest", async () => {
  const why = aWhy(createUiApp().service.services.artifacts.get("rfs-1"));
  const ids = Array.from({ length: 300 }, (_, at) => `tpl-${at}`);
  const references = ids.map((id) => ({ ...why.references[0]!, id }));
  const nodes = [{ ...why.nodes[0]!, replicas: ids }];
  const { app } = createUiApp("full", undefined, () => ({
    artifacts: { explain: async () => ({ ...why, references, nodes }) },
  }));
  const markup = await (await app.request("/ui/artifacts/rfs-1", HTML)).text();
  expect(markup).toContain(">tpl-99<");
  expect(markup).not.toContain(">tpl-100<");
  expect(markup.match(/and \d+ more/g)).toEqual(["and 200 more", "and 280 more"]);
});

test("a template says where it is not ready, why, and what prevents its deletion", async () => {
  const { app } = createUiApp();
  const text = await readText(app, `/ui/templates/${tplId("c")}/why`);
  expect(text).toContain("It is not ready on 1 of 1 node.");
  expect(text).toMatch(/node-b the node is drained .*compat Missing healthy, 9 B free not here/);
  expect(text).toContain("In the way of its deletion: sandbox sb-1 on node-a.");
  const one = await readText(app, `/ui/templates/${tplId("c")}/why?node=node-b`);
  expect(one).toContain("Why is it not ready on node-b?");
  expect(one).toContain("The node is drained.");
  const none = await app.request(`/ui/templates/${tplId("c")}/why?node=node-z`, HTML);
  expect(none.status).toBe(404);
});

test("the users of a template are listed with node, status and generation", async () => {
  const { app } = createUiApp();
  const text = await readText(app, `/ui/templates/${tplId("a")}`);
  expect(text).toContain("1 sandbox uses it, whether running, paused or stopped.");
  expect(text).toMatch(/sb-4c1f node-a Active memory_backing, reported by this daemon 3 1 min ago/);
  expect(await readText(app, `/ui/templates/${tplId("c")}`)).toContain("No sandbox uses it.");
});

test("nodes that do not respond are named, and an error replaces the report", async () => {
  const { app } = createUiApp("full", undefined, (service) => ({
    refs: {
      list: async () => ({
        items: service.refs.slice(0, 1),
        count: 6_000,
        unanswered: [{ node_id: "node-x", reason: "no response within 5 s" }],
      }),
    },
    templates: {
      explain: async () => {
        throw new AppError("template_not_found", "template x is still being created by its job");
      },
    },
  }));
  const text = await readText(app, `/ui/templates/${tplId("a")}`);
  expect(text).toContain(
    "6000 sandboxes use it, whether running, paused or stopped; the first 1 are shown.",
  );
  expect(text).toContain(
    "No response from node-x: no response within 5 s. Its references still count.",
  );
  const refused = await app.request(`/ui/templates/${tplId("a")}/why`, HTML);
  expect(refused.status).toBe(200);
  expect(await refused.text()).toContain("Template x is still being created by its job.");
});

test("the text about one node begins with the reason", () => {
  const why = aTemplateWhy(aTemplate());
  const [node] = why.nodes;
  expect(nodeWhy(node!)[0]).toBe("The node is drained.");
  expect(nodeWhy({ ...node!, ready: true, why: "" })[0]).toBe("Sandboxes can be started there.");
  expect(nodeWhy({ ...node!, error_message: "no disk." })[1]).toBe("Last error: no disk.");
  expect(notReady({ ...why, nodes: [{ ...node!, ready: true }] })).toBe(
    "It is ready on all of 1 node.",
  );
});
