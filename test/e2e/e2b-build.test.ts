/** The unmodified E2B SDK builds templates, and starts sandboxes from them. */
import { expect, it } from "vitest";
import type { Row } from "../support/daemon.ts";
import { daemon, sdk, useE2bBuilder } from "./setup/e2b-builder.ts";

/** An expression for `sdk`: a template with every kind of step, and a start command. */
const EVERY_STEP = `begin().fromImage(IMAGE)
  .setEnvs({ COLOUR: "blue" })
  .setEnvs({ SHADE: "dark $COLOUR $(no)" })
  .copy("app", "app")
  .copy("*.txt", "/texts/", { user: "root", mode: 0o640 })
  .copy("b", "/texts/c", { forceUpload: false, resolveSymlinks: false, gzip: true })
  .runCmd("pwd; cat app/main.txt app/deep/one.txt; echo $SHADE; echo made > made")
  .setWorkdir("/srv/work")
  .runCmd(["busybox id -un", "busybox touch here"])
  .setUser("worker")
  .runCmd("busybox id -un; busybox id -un > ~/who")
  .runCmd("busybox id -un", { user: "root" })
  .setStartCmd("busybox httpd -f -p 8090 -h /texts", waitForPort(8090))`;

useE2bBuilder();

it("every kind of step, a start command, a second build from the cache, and tags and names", async () => {
  const found = (await sdk(`
    const template = () => ${EVERY_STEP};
    const first = await build(template(), "built:v1.0", { tags: ["default"] });
    if (first.error) return { first };
    const inside = "pwd; ls -ln /texts; cat /home/worker/who /home/user/made; echo $SHADE; busybox wget -qO- 127.0.0.1:8090/c";
    const said = await run("built:v1.0", inside);
    const second = await build(template(), "built");
    return { first, said, second, tags: await Template.getTags("built"), exists: await Template.exists("built") };
  `)) as { first: Row; second: Row; said: string; tags: Row[]; exists: boolean };
  expect(found.first).not.toHaveProperty("error");
  const log = (found.first["log"] as string[]).join("\n");
  expect(log).toMatch(/\/home\/user\nmain\none\ndark blue \$\(no\)\n/);
  expect(log).toMatch(/\nuser\n[^]*\nworker\n[^]*\nroot\n/);
  expect(found.said).toMatch(/^\/srv\/work\n/);
  expect(found.said).toMatch(/-rw-r----- +1 0 +0 .* a.txt\n-rw.* 1 1000 +1000 .* c\n/);
  expect(found.said).toMatch(/worker\nmade\ndark blue \$\(no\)\nb\n$/);
  expect(found.second).not.toHaveProperty("error");
  expect((found.second["log"] as string[]).join("\n")).toMatch(/known from an earlier build/);
  expect(found.tags.map(({ tag }) => tag).sort()).toEqual(["default", "v1.0"]);
  expect(found.exists).toBe(true);

  // Invalid tags are refused as a whole, and the tag routes page through the others.
  const refused = await sdk(`
    const assign = (tags) => Template.assignTags("built", tags).then(() => "", (error) => error.message.slice(0, 3));
    return [await assign(["fine", ":x"]), await assign("built:"), await assign("other:x"), await assign("stable")];`);
  expect(refused).toEqual(["400", "400", "400", ""]);
  const get = (path: string) => daemon.get(`/e2b/templates/built/tags/${path}`);
  expect(await get("count")).toEqual({ total: 3 });
  expect(await get("exists?tag=Stable")).toEqual({ exists: true, normalizedTag: "stable" });
  expect(await get("default/assignments")).toMatchObject({ data: [{}, {}], nextCursor: null });
  const first = await get("groups?sort=name_asc&tagsLimit=2&assignmentLimit=1");
  expect(first["tags"]).toMatchObject([{ tag: "default", hasMore: true }, { tag: "stable" }]);
  const rest = await get(`groups?sort=name_asc&tagsCursor=${String(first["nextCursor"])}`);
  expect(rest).toMatchObject({ tags: [{ tag: "v1.0" }], nextCursor: null });

  // A name of 128 characters or with the prefix of an id is taken, but no template's id.
  const reserve = async (name: unknown) =>
    (await daemon.request("POST", "/e2b/v3/templates", { name })).status;
  const { template_id } = await daemon.get("/v1/templates/built");
  const names = ["a".repeat(128), "tpl-web", "snap-web:v1", "a".repeat(129), template_id];
  expect(await Promise.all(names.map(reserve))).toEqual([202, 202, 202, 400, 409]);
});
