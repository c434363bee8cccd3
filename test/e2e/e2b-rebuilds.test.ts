/** E2B's SDK builds again and on other templates, with unusual names and failing steps. */
import { beforeAll, expect, it } from "vitest";
import type { Row } from "../support/daemon.ts";
import { daemon, sdk, useE2bBuilder } from "./setup/e2b-builder.ts";

useE2bBuilder();

beforeAll(async () => {
  const script = `return build(begin().fromImage(IMAGE), "built:v1.0", { tags: ["default"] });`;
  expect(await sdk(script)).not.toHaveProperty("error");
});

it("a failing step names the line of the program, and force runs everything again", async () => {
  const found = (await sdk(`
    const bad = begin().fromImage(IMAGE).runCmd("echo fine").runCmd("echo broken; exit 3");
    const failed = await build(bad, "bad");
    const good = () => begin().fromImage(IMAGE).runCmd("od -An -tx1 -N8 /dev/urandom > ~/random");
    const first = await build(good(), "random");
    const one = await run("random", "cat /home/user/random");
    const again = await build(good(), "random", { skipCache: true });
    const other = await run("random", "cat /home/user/random");
    return { failed, errors: [first, again].flatMap(({ error }) => error ?? []), differs: other !== one };
  `)) as Row;
  expect(found["failed"]).toMatchObject({
    error: expect.stringMatching(/^BuildError: the command ended with code 3:\nbroken$/) as string,
  });
  expect(found).toMatchObject({ errors: [], differs: true });
});

it("names that look alike stay apart, and those that 0.1.0 stored are found", async () => {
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

it("names may have 128 characters or begin like an id, and steps may be long", async () => {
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

it("a step of an unknown user fails with E2B's words", async () => {
  const found = await sdk(`
    return (await build(begin().fromTemplate("built").runCmd("whoami", { user: "none" }), "bad")).error;`);
  expect(found).toBe(
    "BuildError: failed to run command 'whoami': command failed: unauthenticated: invalid username: 'none'",
  );
});
