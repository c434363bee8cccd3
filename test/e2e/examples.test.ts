/**
 * The templates under examples/ are built by the commands in their Dockerfiles, and used by E2B's
 * SDKs. The base image has their packages already, so that guests need no network.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { assembleDebianImage } from "../../scripts/lib/debian-image.mjs";
import type { TestDaemon } from "../support/daemon.ts";
import { evaluateSdk } from "../support/e2b-sdk.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { scaled } from "../support/time-scale.ts";

const ROOT = join(import.meta.dirname, "../..");
const BUILD_MS = 20 * 60_000;
const read = (name: string) => readFileSync(join(ROOT, "examples", name, "Dockerfile"), "utf8");
const packagesOf = (name: string): string[] =>
  /--no-install-recommends([^&]+)&&/.exec(read(name))?.[1]?.match(/[\w.+-]+/g) ?? [];

let daemon: TestDaemon;
let image: string;

beforeAll(async () => {
  const packages = new Set(["base", "code-interpreter"].flatMap(packagesOf));
  image = await assembleDebianImage("examples", [...packages], "rm /etc/apt/sources.list");
  daemon = await guestDaemon([
    "--p2p-listen",
    "/ip4/127.0.0.1/tcp/0",
    "--guest-network",
    "isolated",
  ]);
  await daemon.start();
}, scaled(BUILD_MS));
afterAll(() => daemon.remove());

async function build(name: string): Promise<void> {
  const [, folder = "", flags = ""] = /templatecenter tpl build (\S+) (.*)/.exec(read(name)) ?? [];
  const args = ["tpl", "build", join(ROOT, folder), ...flags.split(" ")];
  const { stdout, stderr } = await daemon.cli([
    ...args,
    "--build-arg",
    `BASE=${image}`,
    "--detach",
    "--json",
  ]);
  expect(stdout, stderr).toContain("job_id");
  const { job_id } = JSON.parse(stdout) as { job_id: string };
  expect(await daemon.ended(job_id, BUILD_MS)).toMatchObject({ status: "READY" });
}

function sdk(body: string): Promise<unknown> {
  const { url } = daemon;
  const env = { E2B_API_KEY: "e2b_00", E2B_API_URL: `${url}/e2b`, E2B_SANDBOX_URL: url };
  return evaluateSdk(body, { env, timeoutMs: BUILD_MS });
}

it("base has a user with sudo, Python and git", { timeout: scaled(BUILD_MS) }, async () => {
  await build("base");
  const output = await sdk(`
    const one = await sdk.Sandbox.create();
    const command = "whoami; pwd; sudo whoami; python -c 'print(6 * 7)'; git --version";
    return (await one.commands.run(command).finally(() => one.kill())).stdout;`);
  expect(output).toMatch(/^user\n\/home\/user\nroot\n42\ngit version/);
});

it(
  "the interpreter has results, state, variables, errors and charts",
  { timeout: scaled(BUILD_MS) },
  async () => {
    await build("code-interpreter");
    const found = await sdk(`
    const { Sandbox } = await import("@e2b/code-interpreter");
    const [one, other] = [await Sandbox.create({ envs: { COLOUR: "teal" }, timeoutMs: 900_000 }), await Sandbox.create({ timeoutMs: 900_000 })];
    const run = (code, options) => one.runCode(code, { timeoutMs: 300_000, ...options });
    const first = await run("import os; x = 6; print('said'); x * 7");
    const variables = "os.environ['COLOUR'], os.environ.get('ONCE')";
    const plot = async (code) => (await run("import matplotlib.pyplot as plt; " + code + "; plt.show()")).results[0];
    const line = await plot("plt.plot([1, 2], [3, 4], label='up'); plt.title('T')");
    const late = await run("import time; time.sleep(999)", { timeoutMs: 1_000 }).catch((error) => error.name);
    const context = await one.createCodeContext({ cwd: "/tmp", requestTimeoutMs: 300_000 });
    const random = async (sandbox) => (await sandbox.runCode("import random; random.random()")).text;
    const headers = { "e2b-sandbox-id": one.sandboxId, "e2b-sandbox-port": "49999" };
    return {
      first: [first.text, first.logs.stdout],
      variables: [(await run(variables, { envs: { ONCE: "1" } })).text, (await run(variables)).text],
      error: (await run("1 / 0")).error,
      line: [line.png.slice(0, 5), line.chart],
      bar: (await plot("plt.bar(['a', 'b'], [1, 2])")).chart.elements,
      table: (await run("import pandas; pandas.DataFrame({'a': [1, 2]})")).results[0].data,
      state: [late, (await run("x")).text, (await run("x", { context })).error.name],
      isRandom: (await random(one)) !== (await random(other)),
      withoutToken: (await fetch(process.env.E2B_SANDBOX_URL + "/execute", { method: "POST", headers, body: '{"code":"1"}' })).status,
    };`);
    const points = [
      [1, 3],
      [2, 4],
    ];
    expect(found).toMatchObject({
      first: ["42", ["said\n"]],
      variables: ["('teal', '1')", "('teal', None)"],
      error: { name: "ZeroDivisionError", value: "division by zero" },
      line: ["iVBOR", { type: "line", title: "T", elements: [{ label: "up", points }] }],
      bar: [
        { label: "a", value: 1 },
        { label: "b", value: 2 },
      ],
      table: { a: [1, 2] },
      state: ["TimeoutError", "6", "NameError"],
      isRandom: true,
      withoutToken: 401,
    });
  },
);
