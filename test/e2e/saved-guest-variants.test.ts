/** Templates of other sizes, build steps, backups and bundles on a base snapshot. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import type { TestDaemon } from "../support/daemon.ts";
import { guestDaemon, startWebDaemon } from "../support/guest-daemon.ts";
import { cli } from "../support/web-cluster.ts";
import { FILL, SOON, SUM, grownMib, makeWeb, sh, usedMib } from "./setup/stored-guests.ts";

let node: TestDaemon;
let dir: string;

beforeAll(async () => {
  ({ daemon: node } = await startWebDaemon());
  dir = await mkdtemp(join(tmpdir(), "tc-saved-"));
});
afterAll(() => Promise.all([node.remove(), rm(dir, { recursive: true })]));

async function startEmptyNode(flags: readonly string[] = []): Promise<TestDaemon> {
  const empty = await guestDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0", ...flags]);
  onTestFinished(() => empty.remove());
  await empty.start();
  return empty;
}

it("a restored backup takes the original's space, and a bundle brings its base", async () => {
  await cli(node, "run -d --name work web");
  const sum = await sh(node, "work", `${FILL}; ${SUM}`);
  for (let step = 0; step < 4; step++) {
    await sh(node, "work", `echo ${step} >/dev/shm/step`);
    await cli(node, `snapshot create work --name step${step}`);
  }
  await cli(node, "tpl commit work --name committed --wait");
  await cli(node, "pause work");
  const [backup, bundle] = [join(dir, "backup"), join(dir, "bundle")];
  await cli(node, "backup", backup);
  await cli(node, "snapshot export step3 --output", bundle);

  const restored = await startEmptyNode();
  await cli(restored, "restore", backup);
  await expect.poll(() => usedMib(restored), SOON).toBeLessThan(1.2 * (await usedMib(node)));
  for (const source of ["step0", "step3", "committed"])
    expect(await cli(restored, `run -q --rm ${source} ${SUM}`)).toBe(sum);
  await cli(restored, "resume work");
  expect(await sh(restored, "work", SUM)).toBe(sum);

  const importer = await startEmptyNode();
  const [key] = /12D3KooW\w+/.exec((await importer.cli(["import", bundle])).stderr) ?? [];
  await cli(importer, `import --wait --trust ${key}`, bundle);
  expect(await cli(importer, `run -q --rm step3 ${SUM}`)).toBe(sum);
});

it("restored templates share their memory with their snapshots again", async () => {
  const original = await startEmptyNode();
  // No base snapshot has the second size.
  const sizes = { one: "128m", two: "200m" };
  const names = Object.keys(sizes);
  for (const [name, size] of Object.entries(sizes)) {
    const script = `${FILL}; busybox mkdir /tmp/www; ${SUM} >/tmp/www/index.html
      exec busybox httpd -f -p 8080 -h /tmp/www`;
    const create = `tpl create-from-image --image builtin:busybox --name ${name} --memory ${size}`;
    const flags = `--expose-port 8080 --probe 8080 --env NAME=${name} --wait --cmd sh --arg=-ec --arg`;
    await cli(original, `${create} ${flags}`, script);
    await cli(original, `run -d --name ${name} ${name}`);
    await cli(original, `snapshot create ${name} --name of-${name}`);
    await cli(original, `sandbox rm ${name}`);
  }
  const backup = join(dir, "backup-of-templates");
  await cli(original, "backup", backup);

  const restored = await startEmptyNode();
  await cli(restored, "restore", backup);
  await expect.poll(() => usedMib(restored), SOON).toBeLessThan(1.2 * (await usedMib(original)));
  const readSum = (on: TestDaemon, name: string) => cli(on, `run -q --rm ${name} ${SUM}`);
  for (const name of names)
    expect(await readSum(restored, name)).toBe(await readSum(original, `of-${name}`));
  await expect
    .poll(() => restored.names("templates"), SOON)
    .not.toContainEqual(expect.stringContaining("restored"));
  await cli(restored, "tpl redo one --wait");
  expect(await readSum(restored, "one")).not.toBe(await readSum(restored, "of-one"));
});

it.each([
  { memory: 384, cpu: 3_000, isBooted: false },
  { memory: 200, cpu: 500, isBooted: true },
])("a template of $memory MiB gives its sandboxes that size", async ({ memory, cpu, isBooted }) => {
  const name = `size${memory}`;
  const log = await makeWeb(node, name, `--memory ${memory}m --cpu ${cpu}`);
  expect(log.includes("the image is booted"), log).toBe(isBooted);
  await cli(node, `run -d --name ${name} ${name}`);
  const seen = await sh(
    node,
    name,
    "busybox nproc; busybox awk '/MemTotal/ {print $2}' /proc/meminfo",
  );
  const [cpus = 0, kib = 0] = seen.split("\n").map(Number);
  expect(cpus).toBe(Math.ceil(cpu / 1_000));
  expect(kib / 1_024).toBeLessThan(memory);
  expect(kib / 1_024).toBeGreaterThan(memory - 64);
  const resized = await node.request("POST", `/v1/sandboxes/${name}/resize`, { memory: "1Gi" });
  expect(resized.body).toMatchObject({ code: "size_unavailable" });
});

it("build steps store no kernel, and no memory of earlier steps", async () => {
  const steps = Array.from({ length: 5 }, (_, step) => `RUN echo ${step} >>/steps`);
  await writeFile(join(dir, "Dockerfile"), ["FROM builtin:busybox", ...steps].join("\n"));
  await writeFile(join(dir, ".dockerignore"), "*");
  const build = () => cli(node, "build --name built --memory 128m", dir);
  expect(await grownMib(node, build)).toBeLessThan(45);
  expect(await cli(node, "run -q --rm built cat /steps")).toBe("0\n1\n2\n3\n4\n");
});

it("gc removes the base of a size that no template has any more", async () => {
  const empty = await startEmptyNode();
  const atFirst = await usedMib(empty);
  await makeWeb(empty, "only");
  await cli(empty, "gc");
  expect(await cli(empty, "run -q --rm only wget -qO- localhost:8080")).toContain("hello");
  await cli(empty, "tpl delete only");
  const collect = () => cli(empty, "gc --now").then(() => usedMib(empty));
  await expect.poll(collect, SOON).toBeLessThan(atFirst + 5);
});

it("a restart with other settings leaves only the base of these settings", async () => {
  const restarted = await startEmptyNode(["--sandbox-pool-size", "auto"]);
  const listBases = async () =>
    (await restarted.names("sandboxes/.bases")).filter((name) => /\.\d+$/.test(name));
  await expect.poll(listBases, SOON).toHaveLength(1);
  const [first, oneBaseMib] = [await listBases(), await usedMib(restarted)];
  await restarted.stop();
  await restarted.start({ flags: ["--guest-cpu", "Nehalem"] });
  await expect.poll(listBases, SOON).toEqual([expect.not.stringContaining(first.join())]);
  await expect.poll(() => usedMib(restarted), SOON).toBeLessThan(1.2 * oneBaseMib);
});
