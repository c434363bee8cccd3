/** A deletion takes no tag that the user has not named, in any API. No guest is needed for that. */
import { Hono } from "hono";
import { proxy } from "hono/proxy";
import { afterAll, beforeAll, expect, it } from "vitest";
import { TestDaemon } from "../support/daemon.ts";
import { putImage, startFakeRegistry } from "../support/fake-registry.ts";
import { makeTar } from "../support/oci-image.ts";
import { change } from "../support/recovery.ts";
import { openForm } from "../support/ui-form.ts";
import { pull } from "./setup/moving-tags.ts";

const [daemon, registry] = await Promise.all([TestDaemon.make("rootfs"), startFakeRegistry()]);
const IMAGE = `${registry.host}/app:1`;
beforeAll(async () => {
  putImage(registry, [await makeTar([{ path: "app", type: "file", content: "1" }])], { tag: "1" });
  await daemon.start();
});
afterAll(() => Promise.all([daemon.remove(), registry.stop()]));

const promote = (tag: string, template_id: string) =>
  change(daemon, "PUT", `/v1/tags/${tag}`, { template_id });
const listTags = async () => (await daemon.items("/v1/tags")).map(({ name }) => name);

async function build(name: string, ...tags: string[]): Promise<string> {
  const request = { source_image_ref: IMAGE, writable_layer_size: "16Mi", display_name: name };
  const { template_id } = await daemon.ended((await daemon.submit(request)).job_id);
  for (const tag of tags) await promote(tag, template_id);
  return template_id;
}

it("refuses to delete a template under its tags, and names them", async () => {
  const old = await build("old", "production");
  const id = await build("web", "production", "staging");
  for (const [name, tags] of [
    [id, "tags production, staging"],
    ["web", "tags production, staging"],
    ["staging", "tags production, web"],
  ] as const) {
    const { code, stderr } = await daemon.cli(["tpl", "delete", name]);
    expect([code, stderr]).toEqual([4, expect.stringContaining(`would take the ${tags} with it`)]);
  }
  for (const api of ["e2b", "cubeapi"])
    expect((await daemon.request("DELETE", `/${api}/templates/web`)).status).toBe(409);
  await daemon.request("DELETE", "/cube/template", { template_id: id });
  expect(await daemon.get("/v1/templates/production")).toMatchObject({ template_id: id });

  expect(await daemon.cli(["tpl", "delete", "--force", "web"])).toMatchObject({ code: 0 });
  expect(await listTags()).toEqual(["old"]);
  // The name must not be taken for an image of a registry.
  const run = await daemon.cli(["run", "-d", "--pull", "never", "production"]);
  expect(run.stderr).toContain(`tag production points to ${id}, which is gone`);
  expect(await change(daemon, "POST", "/v1/tags/production/rollback", {})).toMatchObject({
    template_id: old,
  });
  await change(daemon, "DELETE", `/v1/templates/${old}?force=true`);
});

it("lets E2B's clients delete a name with its versions, but not by one of them", async () => {
  await build("shop", "shop:v1", "shop:v2");
  expect((await daemon.request("DELETE", "/e2b/templates/shop:v1")).status).toBe(409);
  expect((await daemon.request("DELETE", "/e2b/templates/shop")).status).toBe(204);
  expect(await listTags()).toEqual([]);
});

it("removes only the given name of an image that has another name or a tag", async () => {
  const id = await pull(daemon, IMAGE);
  await change(daemon, "PUT", "/v1/images", { name: "mine:1", image: id });
  await promote("live", id);
  for (const name of ["mine:1", IMAGE]) {
    const { stdout } = await daemon.cli(["rmi", name]);
    expect(stdout).toMatch(/^untagged: \S+\n$/);
  }
  expect(await daemon.cli(["rmi", id])).toMatchObject({ code: 4 });
  expect(await daemon.get("/v1/templates/live")).toMatchObject({ template_id: id });
  await change(daemon, "DELETE", "/v1/tags/live");
  expect(await daemon.cli(["rmi", id])).toMatchObject({ code: 0 });
});

it("names the tags in the page's dialog, and gives up only those", async () => {
  const id = await build("site", "prod");
  const page = new Hono().all("*", ({ req }) =>
    proxy(daemon.url + req.path, { raw: req.raw, redirect: "manual" }),
  );
  const path = `/ui/templates/${id}/delete`;
  const form = await openForm(page, path);
  expect(form.markup).toContain("Also deleted: 1 tag (prod).");
  await promote("later", id);
  expect((await form.send({ tags: "prod" }, { origin: daemon.url })).status).toBe(409);
  await (await openForm(page, path)).send({ tags: "prod\nlater" }, { origin: daemon.url });
  expect(await listTags()).toEqual([]);
});
