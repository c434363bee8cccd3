/** `pull` with a list of images, against real daemons. */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { buildExecutable } from "../support/build.ts";
import { startCli } from "../support/cli-process.ts";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { startDaemon, startListRegistry, type ListRegistry } from "./setup/listed-images.ts";

async function startPull(daemon: TestDaemon, args: readonly string[], terminal = false) {
  const all = ["--data-dir", daemon.dataDir, "pull", ...args];
  const cli = startCli(await buildExecutable(), all, { terminal, env: { TERM: "xterm" } });
  onTestFinished(() => void cli.child.kill("SIGKILL"));
  return cli;
}

const pulledImages = (stdout: string): string[] =>
  [...stdout.matchAll(/^tpl-[0-9a-f]{24} (.*)$/gm)].map(([, image = ""]) => image).sort();

/** Lets the first layers pass, and leaves later requests for layers without a response. */
function holdLayers({ server, isLayer }: ListRegistry, passing: number) {
  const held = { count: 0 };
  server.misbehave = (_request, _response, path) => {
    if (!isLayer(path) || passing-- > 0) return false;
    held.count++;
    return true;
  };
  return held;
}

it("pulls a file's images once each, lists the failures for the next pull, and then skips what is done", async () => {
  const [daemon, registry] = await Promise.all([startDaemon(), startListRegistry(4)]);
  const { images, server } = registry;
  const late = server.manifests.get("t3");
  server.manifests.delete("t3");
  const [list, failed] = [join(daemon.dataDir, "list.txt"), join(daemon.dataDir, "failed.txt")];
  await writeFile(list, `\ufeff# tasks\r\n\r\n${[...images, images[0]].join("  # a task\r\n")}`);

  const first = await daemon.cli(["pull", "--file", list, "--failed-file", failed]);
  expect(first.code).toBe(1);
  expect(pulledImages(first.stdout)).toEqual(images.slice(0, 3));
  expect(first.stderr).toMatch(/^\[\d\/4\] pulled .*tasks:t0$/m);
  expect(first.stderr).toMatch(/^4 of 4 images in \w+: 3 pulled, 0 already present, 1 failed$/m);
  const line = await readFile(failed, "utf8");
  expect(line).toMatch(/^127\S+tasks:t3 {2}# .*has no such image.*\n$/);
  expect(first.stderr.endsWith(line)).toBe(true);
  expect(await daemon.items("/v1/jobs")).toHaveLength(3);

  const quiet = await daemon.cli(["pull", "-q", "-f", list]);
  expect(quiet.stdout).toMatch(/^(tpl-[0-9a-f]{24}\n){3}$/);
  if (late !== undefined) server.manifests.set("t3", late);
  const again = await startPull(daemon, ["-f", "-", "--failed-file", failed]);
  again.child.stdin.end(quiet.stderr);
  expect(pulledImages((await again.ended).stdout)).toEqual([images[3]]);
  expect(await readFile(failed, "utf8")).toBe("");

  server.seen.length = 0;
  const done = await daemon.cli(["pull", "--json", "--failed-file", "/dev/null", ...images]);
  expect(done.code).toBe(0);
  expect((JSON.parse(done.stdout) as Row)["items"]).toEqual(
    images.map((image) => ({ image, status: "present", template_id: expect.any(String) })),
  );
  expect(server.seen).toEqual([]);

  server.manifests.set("t0", late ?? expect.unreachable());
  const newer = await daemon.cli(["pull", "--pull", "always", ...images]);
  expect(newer.stderr).toContain("1 pulled, 3 already present");
  expect((await daemon.cli(["pull", images[1] ?? ""])).stdout).toMatch(/^tpl-[0-9a-f]{24}\n$/);
});

it("pulls nothing from a list with a bad line, or with a password for several registries", async () => {
  const [daemon, { images, server }] = await Promise.all([startDaemon(), startListRegistry(1)]);
  const list = join(daemon.dataDir, "list.txt");
  await writeFile(list, `${images[0]}\n\nme:secret@host/a\n`);
  const bad = await daemon.cli(["pull", "-f", list]);
  expect(bad).toMatchObject({ code: 2, stderr: expect.stringContaining(`${list}, line 3: `) });
  expect(bad.stderr).not.toContain("secret");
  const other = await startListRegistry(1);
  const login = await daemon.cli(["pull", "--registry-username", "me", ...images, ...other.images]);
  expect(login.stderr).toContain("--registry-username is for one registry");
  expect([...server.seen, ...other.server.seen]).toEqual([]);
});

it("joins its jobs after Ctrl-C, and waits for a daemon that restarts", async () => {
  const [daemon, registry] = await Promise.all([startDaemon(), startListRegistry(6)]);
  const { images } = registry;
  const held = holdLayers(registry, 1);
  const first = await startPull(daemon, ["--parallel", "3", ...images]);
  await first.shows("tpl-");
  await waitFor("the next jobs", async () => (await daemon.items("/v1/jobs")).length === 4);
  await waitFor("their downloads", () => held.count === 2);
  first.child.kill("SIGINT");
  expect(await first.ended).toMatchObject({
    code: 130,
    stderr: expect.stringContaining("the same command pulls the rest"),
  });
  expect(await daemon.items("/v1/jobs")).toHaveLength(4);

  const second = await startPull(daemon, images);
  await waitFor("all jobs", async () => (await daemon.items("/v1/jobs")).length === 6);
  await daemon.kill();
  registry.lift();
  await daemon.start();
  const { code, stdout, stderr } = await second.ended;
  expect(stderr).toMatch(/warning: no daemon responds at .*; still trying/);
  expect(stderr).toContain("5 pulled, 1 already present, 0 failed");
  expect([code, pulledImages(stdout)]).toEqual([0, images]);
  expect(await daemon.items("/v1/jobs")).toHaveLength(6);
});

it("draws one display on a terminal, which names a registry's limit, and erases it at the end", async () => {
  const [daemon, registry] = await Promise.all([startDaemon(), startListRegistry(2)]);
  registry.limit(registry.isLayer, "1");
  const cli = await startPull(daemon, registry.images, true);
  await cli.shows("tasks:t1  waiting for its registry until");
  await cli.shows("░ 0/2 in");
  registry.lift();
  const { code, stdout } = await cli.ended;
  const screen = [""];
  for (const part of stdout.split(/(\r+\n|\r\u001b\[2K|\u001b\[1A)/)) {
    if (part.endsWith("\n")) screen.push("");
    else if (part.endsWith("[1A")) screen.pop();
    else screen.push(part.endsWith("[2K") ? (screen.pop(), "") : `${screen.pop()}${part}`);
  }
  expect([code, ...screen]).toEqual([
    0,
    expect.stringContaining(`waiting for registry ${registry.server.host}, which limits requests`),
    expect.stringMatching(/^tpl-\w+ \S+$/),
    expect.stringMatching(/^tpl-\w+ \S+$/),
    expect.stringContaining("2 pulled, 0 already present, 0 failed"),
    "",
  ]);
});
