/** Real clients use a cluster through a load balancer that sends each request to another node. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { chromium } from "playwright-core";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { API_TOKEN, SecretFile, joinAll, startBalancer } from "../support/balancer.ts";
import type { Balancer } from "../support/balancer.ts";
import { buildExecutable } from "../support/build.ts";
import { CHROMIUM, watchPage } from "../support/chromium.ts";
import { runCli, type TestDaemon } from "../support/daemon.ts";
import { BOX, DockerUser, writeArchive } from "../support/docker.ts";
import { evaluateSdk } from "../support/e2b-sdk.ts";
import { guestDaemon, startWebDaemon } from "../support/guest-daemon.ts";
import { openTerminal, screen } from "../ui/sandbox-site.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-balancer-"));
let file: SecretFile;
let nodes: [TestDaemon, TestDaemon, TestDaemon];
let balancer: Balancer;

beforeAll(async () => {
  file = await SecretFile.create(API_TOKEN);
  const flags = ["--api-token-file", file.path];
  const start = async (name: string) => {
    const own = ["--node-id", name, "--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
    const node = await guestDaemon([...flags, ...own]);
    await node.start();
    return node;
  };
  nodes = [(await startWebDaemon(flags)).daemon, await start("b"), await start("c")];
  await joinAll(nodes);
  balancer = await startBalancer(nodes);
  mkdirSync(join(dir, "context"));
  writeFileSync(join(dir, "context/note"), "uploaded\n");
  await cli("sandbox run web --name one");
});
afterAll(async () => {
  balancer.close();
  await Promise.all([...nodes, file].map((one) => one.remove()));
  rmSync(dir, { recursive: true });
});

async function cli(line: string, ...more: string[]): Promise<string> {
  const server = ["--server", balancer.url, "--token-file", file.path];
  const done = await runCli(await buildExecutable(), [...server, ...line.split(" "), ...more]);
  expect(done.code, `${line}: ${done.stderr}`).toBe(0);
  return done.stdout;
}

const sdk = (body: string) => {
  const { url } = balancer;
  const urls = {
    E2B_API_URL: `${url}/e2b`,
    E2B_VOLUME_API_URL: `${url}/e2b`,
    E2B_SANDBOX_URL: url,
  };
  return evaluateSdk(body, { env: { E2B_API_KEY: API_TOKEN, ...urls } });
};

it("the command line runs, copies, pauses, snapshots and builds", async () => {
  await cli("sandbox run web --name own");
  await cli("cp", join(dir, "context/note"), "own:/tmp/note");
  await cli("sandbox pause own");
  await cli("sandbox resume own");
  expect(await cli("exec own cat /tmp/note")).toBe("uploaded\n");
  const snapshot = /snap-\w+/.exec(await cli("snapshot create own"))![0];
  expect(await cli(`run --rm ${snapshot} cat /tmp/note`)).toBe("uploaded\n");
  const { reference } = await assembleDemoImage(join(dir, "image"));
  writeFileSync(
    join(dir, "context/Dockerfile"),
    `FROM ${reference}\nCOPY note /note\nRUN cat /note\n`,
  );
  await cli("build -t built", join(dir, "context"));
  expect(await cli("run --rm --memory 160m built cat /note")).toBe("uploaded\n");
});

it("the gateway reaches a port from every node", async () => {
  const headers = {
    "e2b-sandbox-id": "one",
    "e2b-sandbox-port": "8080",
    "x-sandbox-token": API_TOKEN,
  };
  const responses = await Promise.all(
    nodes.map(() => fetch(`${balancer.url}/health`, { headers })),
  );
  expect(responses.map(({ status }) => status)).toEqual([200, 200, 200]);
});

it("a browser signs in, and opens terminals through every node", async () => {
  const browser = await chromium.launch(CHROMIUM);
  onTestFinished(() => browser.close());
  const page = await browser.newPage();
  const problems = watchPage(page);
  balancer.continueAt(1);
  await page.goto(`${balancer.url}/ui/sign-in?next=/ui/sandboxes/one`);
  await page.locator("[name=api_token]").fill(API_TOKEN);
  await page.keyboard.press("Enter");
  await page.waitForURL(({ pathname }) => pathname.startsWith("/ui/sandboxes/"));
  for (const index of [0, 1, 2]) {
    await page.goto(`${balancer.url}/ui/sandboxes/one`);
    balancer.continueAt(index);
    await openTerminal(page);
    await page.keyboard.type("echo $((6 * 7)) is the answer; exit\n");
    await screen(page).getByText("42 is the answer").waitFor();
  }
  expect(problems).toEqual([]);
});

it("E2B's SDK uses commands, files, signed URLs, pauses and volumes", async () => {
  const found = await sdk(`
    const volume = await sdk.Volume.create("shared");
    await volume.writeFile("/note", "in the volume");
    const volumeText = await volume.readFile("/note");
    const sandbox = await sdk.Sandbox.create("web", { secure: true });
    const root = { user: "root" };
    await sandbox.files.write("/tmp/note", "written", root);
    const cat = await sandbox.commands.run("cat", { ...root, background: true, stdin: true });
    await sandbox.commands.sendStdin(cat.pid, "typed");
    await sandbox.commands.closeStdin(cat.pid);
    const typed = (await cat.wait()).stdout;
    const url = await sandbox.downloadUrl("/tmp/note", { ...root, useSignatureExpiration: 600 });
    const signed = [];
    for (let left = 3; left > 0; left--) signed.push(await (await fetch(url)).text());
    await sandbox.pause();
    const again = await sdk.Sandbox.connect(sandbox.sandboxId);
    const kept = await again.files.read("/tmp/note", root);
    const listed = (await sdk.Sandbox.list().nextItems()).some((one) => one.sandboxId === again.sandboxId);
    await again.kill();
    return { volumeText, typed, signed, kept, listed, isRunning: await again.isRunning() };`);
  expect(found).toEqual({
    volumeText: "in the volume",
    typed: "typed",
    signed: ["written", "written", "written"],
    kept: "written",
    listed: true,
    isRunning: false,
  });
});

it("E2B's SDK uploads files, builds a template and gets each line of its log once", async () => {
  const found = await sdk(`
    const template = sdk.Template({ fileContextPath: ${JSON.stringify(join(dir, "context"))} })
      .fromTemplate("web").setUser("root").copy("note", "/note").runCmd("echo line $((20 + 22))");
    const log = [];
    const onBuildLogs = ({ message }) => log.push(message);
    await sdk.Template.build(template, "child", { cpuCount: 1, memoryMB: 128, minFreeDiskMb: 64, onBuildLogs });
    const sandbox = await sdk.Sandbox.create("child");
    const note = await sandbox.files.read("/note", { user: "root" }).finally(() => sandbox.kill());
    return { note, lines: log.filter((line) => line.includes("line 42")).length };`);
  expect(found).toEqual({ note: "uploaded\n", lines: 1 });
});

it("docker loads, runs, stops and builds with a token that has just been created", async () => {
  const user = new DockerUser();
  onTestFinished(() => user.close());
  await cli("project create acme");
  const created = await cli("token create --role write --project acme --json");
  user.token = (JSON.parse(created) as { token: string }).token;
  await Promise.all([user.follow(balancer), writeArchive(user.dir)]);
  await user.docker("load -i box.tar");
  expect(await user.docker(`run --rm ${BOX} cat /data/index.html`)).toBe("from the image");
  await user.docker(`run -d --name box -v data:/v ${BOX}`);
  expect(await user.docker("ps --format {{.Names}}")).toBe("box");
  expect((await user.attempt("exec -i box cat", [], "typed")).stdout).toBe("typed");
  await user.docker("stop -t 0 box");
  expect(await user.docker("inspect -f {{.State.Status}} box")).toBe("exited");
  await user.docker("rm box");
  await user.docker("volume rm data");
  const [second, third] = ["example.test/second", "example.test/third"];
  await user.docker(`tag ${BOX} ${second}`);
  expect(await user.docker(`images ${second} --format {{.Repository}}`)).toBe(second);
  writeFileSync(join(dir, "context/Dockerfile"), `FROM ${second}\nCOPY note /note\n`);
  await user.docker(`build -t ${third}`, join(dir, "context"));
  expect(await user.docker(`run --rm ${third} cat /note`)).toBe("uploaded");
});
