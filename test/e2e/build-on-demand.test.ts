/** On-demand builds and commits store only what they change, with real guests on two nodes. */
import { execFileSync } from "node:child_process";
import { hash } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { readManifest } from "../../src/system/bulk/file-manifest.ts";
import { wholeFilePath } from "../../src/domain/index.ts";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { evaluateSdk } from "../support/e2b-sdk.ts";
import { guestAssets } from "../support/guest.ts";
import { guestDaemon, startMember } from "../support/guest-daemon.ts";
import { runShell } from "../support/guest-shell.ts";
import { makeTar } from "../support/oci-image.ts";
import { measurePacks } from "../support/packs.ts";

const MIB = 2 ** 20;
const BASE_BYTES = 16 * MIB;
const SMALL = { cpu: "1000m", memory: "128Mi", writable_layer_size: "64Mi" };
const PACKAGE = `echo '{"name":"left","version":"1.0.0"}' > /node_modules/left/package.json`;
const SUM = "busybox md5sum < /large";

let dir: string;
let image: string;
let a: TestDaemon;

let sum: string;

const sh = (command: string) => ({ type: "run", words: ["/bin/sh", "-c", command] });
const chunksDir = ({ dataDir }: TestDaemon) => join(dataDir, "artifacts/chunks");

async function finish(node: TestDaemon, path: string, request: Row): Promise<string[]> {
  const { status, body } = await node.request("POST", path, request);
  expect(status, JSON.stringify(body)).toBe(202);
  const job = await node.ended(String(body["job_id"]));
  const log = await node.log(job.job_id);
  expect(job, log.join("\n")).toMatchObject({ status: "READY" });
  return log;
}

const build = (display_name: string, stage: Row, more: Row = {}) =>
  finish(a, "/v1/templates/build", { ...SMALL, display_name, stages: [stage], start: {}, ...more });

async function findArtifact(name: string) {
  const { artifact_id } = await a.get(`/v1/templates/${name}`);
  const found = await a.get(`/v1/artifacts/${String(artifact_id)}`);
  return found as { artifact_id: string; digest: string; parts?: { bytes: number }[] };
}

const hasFile = async (node: TestDaemon, name: string) =>
  existsSync(wholeFilePath(chunksDir(node), (await findArtifact(name)).digest));

async function start(node: TestDaemon, template_id: string, more: Row = {}): Promise<string> {
  const { status, body } = await node.request("POST", "/v1/sandboxes", {
    ...more,
    template_id,
    node: "self",
  });
  expect(status, JSON.stringify(body)).toBe(201);
  return String(body["sandbox_id"]);
}

async function runIn(node: TestDaemon, template: string, script: string): Promise<string> {
  const id = await start(node, template);
  return runShell(node, id, script).finally(() => node.request("DELETE", `/v1/sandboxes/${id}`));
}

/** Downloads the root filesystem, and checks it as a whole file. */
async function verify(name: string): Promise<void> {
  const { artifact_id, digest } = await findArtifact(name);
  const path = join(dir, `${name}.ext4`);
  const done = await a.cli(["artifact", "download", artifact_id, "--output", path]);
  expect(done).toMatchObject({ code: 0 });
  expect((await readManifest(path)).digest).toBe(digest);
  execFileSync("e2fsck", ["-fn", path], { stdio: "pipe" });
}

/** The first entry of the document is the root filesystem itself. */
async function listPackages(name: string): Promise<unknown[]> {
  const { packages } = await a.get(
    `/v1/artifacts/${(await findArtifact(name)).artifact_id}/packages`,
  );
  return (packages as Row[]).slice(1).map((one) => one["name"]);
}

async function measureAdded(work: () => Promise<unknown>): Promise<number> {
  const before = measurePacks(chunksDir(a));
  await work();
  return measurePacks(chunksDir(a)) - before;
}

/** Starts the node `a`, and builds the template `base`. */
async function startNode(): Promise<void> {
  const flags = ["--node-id", "a", "--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
  a = await guestDaemon(flags, { env: { TEMPLATECENTER_ON_DEMAND_BUILDS: "on" } });
  await a.start();
  const large = `head -c ${BASE_BYTES} /dev/urandom > /large`;
  const context = join(dir, "context");
  mkdirSync(context, { recursive: true });
  const lines = [`FROM ${image}`, `RUN ${large}; mkdir -p /node_modules/left; ${PACKAGE}`];
  writeFileSync(join(context, "Dockerfile"), lines.join("\n"));
  const sizes = "--cpu 1000 --memory 128 --writable-layer-size 64Mi";
  const options = `--name base --idle ${sizes} --on-demand --copies 1 --expire-after 7d`;
  expect(await a.cli(["build", context, ...options.split(" ")])).toMatchObject({ code: 0 });
  sum = await runIn(a, "base", SUM);
}

beforeAll(async () => {
  await guestAssets();
  dir = mkdtempSync(join(tmpdir(), "tc-on-demand-builds-"));
  ({ reference: image } = await assembleDemoImage(join(dir, "image")));
  await startNode();
});
afterAll(async () => {
  await a.remove();
  rmSync(dir, { recursive: true, force: true });
});

it("the command's options for storage reach the template, which needs no memory of its own", async () => {
  const template = await a.get("/v1/templates/base");
  expect(template).toMatchObject({ on_demand: true, copies: 1, expire_after_s: 7 * 86_400 });
  expect((await a.log(String(template["job_id"]))).join("\n")).not.toContain("taking the snapshot");
});

it("a pull of the build's image finds the artifact that the build has converted", async () => {
  const request = { image, writable_layer_size: "64Mi" };
  const { body } = await a.request("POST", "/v1/images/template", request);
  const pulled = await a.ended(String(body["job_id"]));
  expect(pulled).toMatchObject({ status: "READY", artifact_fresh: false });
  const log = await a.log(String((await a.get("/v1/templates/base"))["job_id"]));
  expect(log.join("\n")).toContain(`artifact ${String(pulled["artifact_id"])} built`);
});

it("a build and a commit with memory add only their changes, to the packs and to the build cache", async () => {
  const archive = await makeTar([{ path: "note", type: "file", mode: 0o644, content: "copied\n" }]);
  const upload = hash("sha256", archive);
  const sent = await a.fetch(a.url, `/v1/uploads/${upload}`, { method: "PUT", body: archive });
  expect(sent.status, await sent.text()).toBe(201);
  const steps = [
    { type: "workdir", path: "/app" },
    { type: "copy", upload, sources: ["note"], to: "./" },
  ];
  const run = (last: string) =>
    build(
      "child",
      { template: "base", steps: [...steps, sh(last)] },
      { on_demand: true, copies: 1 },
    );
  const measureDisk = () => parseInt(String(execFileSync("du", ["-sB1", ...folders])));
  const folders = [a.dataDir, "--exclude=sandboxes", "--exclude=catalog", "--exclude=memory"];
  const before = measureDisk();
  expect(await measureAdded(() => run("echo first > made"))).toBeLessThan(MIB);
  expect(measureDisk() - before).toBeLessThan(5 * MIB);
  // Continues from the copy's result, whose journal is not empty.
  expect(await run("cat note > made")).toContainEqual(expect.stringContaining("an earlier build"));
  expect(await runIn(a, "child", `cat /app/made; ${SUM}`)).toBe(`copied\n${sum}`);

  const [base, child] = [await findArtifact("base"), await findArtifact("child")];
  expect(child.parts?.slice(0, -1)).toEqual(base.parts);
  expect(child.parts?.at(-1)?.bytes).toBeLessThan(2 * MIB);
  expect(await hasFile(a, "child")).toBe(false);
  expect(await listPackages("child")).toEqual(["left"]);
  await verify("child");

  // A commit with memory adds only its changes, among them the files of its volume.
  const mounts = [
    { name: "data", path: "/data", anonymous: true, create: { size_bytes: 32 * MIB } },
  ];
  const sandbox_id = await start(a, "child", { mounts });
  const write = "echo on disk > /note; echo in memory > /dev/shm/note; echo in volume > /data/note";
  await runShell(a, sandbox_id, write);
  const request = { sandbox_id, display_name: "running" };
  expect(await measureAdded(() => finish(a, "/v1/templates/commit", request))).toBeLessThan(MIB);
  await a.request("DELETE", `/v1/sandboxes/${sandbox_id}`);
  expect(await hasFile(a, "running")).toBe(false);
  await verify("running");
  const read = ["-R", "cat /data/note", join(dir, "running.ext4")];
  expect(String(execFileSync("debugfs", read, { stdio: "pipe" }))).toBe("in volume\n");
  const script = `echo 3 > /proc/sys/vm/drop_caches; cat /note /dev/shm/note /data/note; ${SUM}`;
  expect(await runIn(a, "running", script)).toBe(`on disk\nin memory\nin volume\n${sum}`);
});

it("an earlier step's result becomes a template, with its journal replayed", async () => {
  const steps = [sh(`mkdir /node_modules/more; ${PACKAGE.replaceAll("left", "more")}`)];
  await build("longer", { template: "base", steps: [...steps, sh("echo > /later")] });
  const log = await build("shorter", { template: "base", steps });
  expect(log).toContainEqual(expect.stringContaining("known from an earlier build"));
  await verify("shorter");
  expect(await listPackages("shorter")).toEqual(["left", "more"]);
});

it("a build that is not on demand begins with a packed parent, whose chunks its commit shares", async () => {
  const env = { type: "env", values: [["ADDED", "yes"]] };
  await build("whole", { template: "base", steps: [sh("echo own > /own")] }, { on_demand: false });
  await build("plain", { template: "base", steps: [env] }, { on_demand: false });
  expect(await a.get("/v1/templates/whole")).not.toHaveProperty("on_demand", true);
  expect([await hasFile(a, "whole"), await hasFile(a, "plain")]).toEqual([false, false]);
  expect(await runIn(a, "whole", `cat /own; ${SUM}`)).toBe(`own\n${sum}`);
  expect(await runIn(a, "plain", `echo $ADDED; ${SUM}`)).toBe(`yes\n${sum}`);

  // A commit of a booted template can be on demand, and shares the chunks that are packed.
  const sandbox_id = await start(a, "whole");
  await runShell(a, sandbox_id, "echo committed > /note");
  const flags = ["--name", "from-whole", "--no-memory", "--on-demand", "--copies", "1", "--wait"];
  const added = await measureAdded(async () => {
    expect(await a.cli(["tpl", "commit", sandbox_id, ...flags])).toMatchObject({ code: 0 });
  });
  await a.request("DELETE", `/v1/sandboxes/${sandbox_id}`);
  expect(added).toBeLessThan(MIB);
  expect(await a.get("/v1/templates/from-whole")).toMatchObject({ on_demand: true, copies: 1 });
  expect(await listPackages("from-whole")).toEqual(["left"]);
  expect(await runIn(a, "from-whole", `cat /own /note; ${SUM}`)).toBe(`own\ncommitted\n${sum}`);
});

it("E2B's SDK builds on demand, by the node's configuration", async () => {
  const env = {
    E2B_API_KEY: `e2b_${"0".repeat(40)}`,
    E2B_API_URL: `${a.url}/e2b`,
    E2B_SANDBOX_URL: a.url,
  };
  const script = `
    const template = sdk.Template().fromTemplate("base").runCmd("echo by e2b > /tmp/made");
    await sdk.Template.build(template, "e2b", { cpuCount: 1, memoryMB: 128, minFreeDiskMb: 64 });
    const one = await sdk.Sandbox.create("e2b");
    return (await one.commands.run("cat /tmp/made").finally(() => one.kill())).stdout;`;
  const added = await measureAdded(async () => {
    expect(await evaluateSdk(script, { env })).toBe("by e2b\n");
  });
  expect(added).toBeLessThan(MIB);
  expect(await a.get("/v1/templates/e2b")).toMatchObject({ on_demand: true });
});

it("a build of two stages copies from the first, and adds only that", async () => {
  const context = join(dir, "stages");
  mkdirSync(context);
  const first = [
    `FROM ${image} AS tools`,
    "RUN head -c 4000000 /dev/urandom > /large; echo made > /made",
  ];
  writeFileSync(
    join(context, "Dockerfile"),
    [...first, `FROM ${image}`, "COPY --from=tools /made /copied"].join("\n"),
  );
  const options =
    "--name stages --idle --cpu 1000 --memory 128 --writable-layer-size 64Mi --copies 1";
  const added = await measureAdded(async () => {
    expect(await a.cli(["build", context, ...options.split(" ")])).toMatchObject({ code: 0 });
  });
  expect(added).toBeLessThan(MIB);
  expect(await runIn(a, "stages", "cat /copied; test ! -e /large")).toBe("made\n");
});

it("gc gives back the space of a deleted parent that only the build cache keeps", async () => {
  const node = await guestDaemon([
    "--p2p-listen",
    "/ip4/127.0.0.1/tcp/0",
    "--artifact-grace",
    "0s",
  ]);
  onTestFinished(() => node.remove());
  await node.start();
  const stages = [{ image, steps: [sh("echo > /made")] }];
  await finish(node, "/v1/templates/build", {
    ...SMALL,
    display_name: "only",
    stages,
    start: {},
    on_demand: true,
  });
  expect(await node.names("builds")).not.toEqual([]);
  expect(await node.cli(["tpl", "delete", "only"])).toMatchObject({ code: 0 });
  await waitFor("the chunks to be collected", async () => {
    await node.cli(["gc"]);
    return measurePacks(chunksDir(node)) === 0;
  });
  expect(await node.names("builds")).toEqual([]);
});

it("another node runs a result whose parent is gone, and holds all of its own commit", async () => {
  // This test deletes `base`, and stops its node.
  onTestFinished(() => a.remove().then(startNode));
  const steps = [sh("mkdir /app; echo copied > /app/made")];
  await build("orphan", { template: "base", steps }, { on_demand: true, copies: 1 });
  const { template_id: kept } = await a.get("/v1/templates/orphan");
  for (const { template_id } of await a.items("/v1/templates")) {
    if (template_id === kept) continue;
    expect(await a.cli(["tpl", "delete", String(template_id)])).toMatchObject({ code: 0 });
  }
  const member = await startMember(a, "b");
  onTestFinished(() => member.remove());
  await waitFor("the template at b", async () => {
    return (await member.request("GET", "/v1/templates/orphan")).status === 200;
  });
  const sandbox_id = await start(member, "orphan");
  await runShell(member, sandbox_id, "cat /app/made > /again");
  expect(measurePacks(chunksDir(member))).toBeLessThan(MIB);
  const request = { sandbox_id, display_name: "on-b", mode: "filesystem", copies: 1 };
  await finish(member, "/v1/templates/commit", { ...request, distribution_scope: ["b"] });
  await member.request("DELETE", `/v1/sandboxes/${sandbox_id}`);
  expect(measurePacks(chunksDir(member))).toBeGreaterThan(BASE_BYTES);
  expect(await hasFile(member, "on-b")).toBe(false);
  await a.stop();
  expect(await runIn(member, "on-b", `cat /again; ${SUM}`)).toBe(`copied\n${sum}`);
});
