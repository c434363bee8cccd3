/** The unmodified E2B SDK builds templates, and starts sandboxes from them. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { evaluateSdk, installSdk } from "../support/e2b-sdk.ts";
import { guestAssets } from "../support/guest.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { longTest } from "../support/long.ts";

let dir: string;
let image: string;
let daemon: TestDaemon;

beforeAll(async () => {
  await Promise.all([guestAssets(), installSdk()]);
  dir = mkdtempSync(join(tmpdir(), "tc-e2b-build-"));
  ({ reference: image } = await assembleDemoImage(join(dir, "image")));
  mkdirSync(join(dir, "context/app/deep"), { recursive: true });
  const files = { "app/main.txt": "main\n", "app/deep/one.txt": "one\n", "a.txt": "a\n", b: "b\n" };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(dir, "context", name), text);
  daemon = await guestDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  await daemon.start();
});
afterAll(async () => {
  await daemon.remove();
  rmSync(dir, { recursive: true, force: true });
});

/** Has `build(template, name, options)`, which returns the build with its log. */
const sdk = (body: string): Promise<unknown> => {
  const { url } = daemon;
  const env = {
    E2B_API_KEY: `e2b_${"0".repeat(40)}`,
    E2B_API_URL: `${url}/e2b`,
    E2B_SANDBOX_URL: url,
  };
  const script = `
    const { Template, Sandbox, waitForPort } = sdk;
    const begin = () => Template({ fileContextPath: ${JSON.stringify(join(dir, "context"))} });
    const IMAGE = ${JSON.stringify(image)};
    const build = async (template, name, options = {}) => {
      const log = [];
      const sizes = { cpuCount: 1, memoryMB: 128, minFreeDiskMb: 64 };
      const onBuildLogs = (entry) => log.push(entry.message);
      const made = await Template.build(template, name, { ...sizes, onBuildLogs, ...options })
        .catch((error) => ({ error: error.constructor.name + ": " + error.message, at: error.stack }));
      return { ...made, log };
    };
    const run = async (name, command, options) => {
      const one = await Sandbox.create(name, { timeoutMs: 120_000 });
      const { stdout } = await one.commands.run(command, options).finally(() => one.kill());
      return stdout;
    };
    ${body}`;
  return evaluateSdk(script, { env });
};

it("every kind of step, a start command, tags, and a second build from the cache", async () => {
  const found = (await sdk(`
    const template = () => begin().fromImage(IMAGE)
      .setEnvs({ COLOUR: "blue" })
      .setEnvs({ SHADE: "dark $COLOUR $(no)" })
      .copy("app", "app")
      .copy("*.txt", "/texts/", { user: "root", mode: 0o640 })
      .copy("b", "/texts/c")
      .runCmd("pwd; cat app/main.txt app/deep/one.txt; echo $SHADE; echo made > made")
      .setWorkdir("/srv/work")
      .runCmd(["busybox id -un", "busybox touch here"])
      .setUser("worker")
      .runCmd("busybox id -un; busybox id -un > ~/who")
      .runCmd("busybox id -un", { user: "root" })
      .setStartCmd("busybox httpd -f -p 8090 -h /texts", waitForPort(8090));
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
});

longTest(
  "a failing step names the line of the program, and force runs everything again",
  async () => {
    const found = (await sdk(`
    const bad = begin().fromImage(IMAGE).runCmd("echo fine").runCmd("echo broken; exit 3");
    const failed = await build(bad, "bad");
    const good = () => begin().fromImage(IMAGE).runCmd("od -An -tx1 -N8 /dev/urandom > ~/random");
    const first = await build(good(), "random");
    const one = await run("random", "cat /home/user/random");
    await build(good(), "random");
    const same = await run("random", "cat /home/user/random");
    const again = await build(good(), "random", { skipCache: true });
    const other = await run("random", "cat /home/user/random");
    const next = await build(begin().fromTemplate("random").runCmd("echo more > more"), "next");
    return { failed, first, again, next, same: same === one, differs: other !== one, said: await run("next", "cat more") };
  `)) as Row;
    expect(found["failed"]).toMatchObject({
      error: expect.stringMatching(
        /^BuildError: the command ended with code 3:\nbroken$/,
      ) as string,
    });
    expect(found).toMatchObject({ same: true, differs: true, said: "more\n" });
  },
);

longTest("names that look alike stay apart, and those that 0.1.0 stored are found", async () => {
  // That release stored `shop:old` as this tag.
  await daemon.request("PUT", "/v1/tags/shop-old", { template_id: "built" });
  const found = (await sdk(`
    const mark = (text, from) => begin().fromTemplate(from).setEnvs({ MARK: "$MARK." + text });
    const made = [
      await build(mark("a", "built:v1.0"), "shop:api"),
      await build(mark("b", "shop:api"), "My_Tool"),
      await build(mark("c", "my_tool"), "shop-api"),
    ];
    const errors = made.flatMap(({ error }) => error ?? []);
    if (errors.length > 0) return { errors };
    await Template.assignTags("my_tool", "my_tool:next");
    const names = ["shop:api", "my_tool", "team/my_tool:next", "shop-api", "shop:old"];
    const marks = await Promise.all(names.map((name) => run(name, "echo -n $MARK")));
    const tags = (await Template.getTags("shop")).map(({ tag }) => tag).sort();
    await Template.removeTags("shop", ["api", "old"]);
    const exists = await Promise.all(["shop:api", "shop:old", "shop-api", "my-tool"].map((name) => Template.exists(name)));
    return { errors, marks, tags, exists };`)) as Row;
  expect(found).toEqual({
    errors: [],
    marks: [".a", ".a.b", ".a.b", ".a.b.c", ""],
    tags: ["api", "default", "old"],
    exists: [false, false, true, false],
  });
});

it("invalid tags are refused as a whole, and the tag routes page through the others", async () => {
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
});

longTest("names may have 128 characters or begin like an id, and steps may be long", async () => {
  const found = await sdk(`
    const name = "tpl-" + "a".repeat(124);
    const steps = begin().fromTemplate("built").setEnvs({ BIG: "b".repeat(100_000) })
      .runCmd("cat > ~/long <<END\\n" + "c".repeat(100_000) + "\\nEND");
    const { error } = await build(steps, name);
    if (error !== undefined) return error;
    await Template.assignTags(name, "stable");
    return {
      output: await run(name + ":stable", "echo \${#BIG} $(busybox wc -c < ~/long)"),
      tags: (await Template.getTags(name)).map(({ tag }) => tag).sort(),
      exists: await Template.exists(name),
    };`);
  expect(found).toEqual({ output: "100000 100001\n", tags: ["default", "stable"], exists: true });
  const listed = (await daemon.request("GET", "/e2b/templates")).body as unknown as Row[];
  expect(listed.flatMap((one) => one["names"])).toContain(`tpl-${"a".repeat(124)}`);
});

it("a name of 128 characters or with the prefix of an id is taken, but no template's id", async () => {
  const reserve = async (name: unknown) =>
    (await daemon.request("POST", "/e2b/v3/templates", { name })).status;
  const { template_id } = await daemon.get("/v1/templates/built");
  const names = ["a".repeat(128), "tpl-web", "snap-web:v1", "a".repeat(129), template_id];
  expect(await Promise.all(names.map(reserve))).toEqual([202, 202, 202, 400, 409]);
});

longTest("a step of an unknown user fails with E2B's words", async () => {
  const found = await sdk(`
    return (await build(begin().fromTemplate("built").runCmd("whoami", { user: "none" }), "bad")).error;`);
  expect(found).toBe(
    "BuildError: failed to run command 'whoami': command failed: unauthenticated: invalid username: 'none'",
  );
});
