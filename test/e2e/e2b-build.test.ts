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
  expect(found.tags.map(({ tag }) => tag).sort()).toEqual(["default", "v1-0"]);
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
