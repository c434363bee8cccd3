/** A node that is short of space drops pulled images, and gets them back when they are needed. */
import { writeFile } from "node:fs/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { execa } from "execa";
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished } from "vitest";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { reply, startFakeRegistry, type FakeRegistry } from "../support/fake-registry.ts";
import { joinMember } from "../support/guest-daemon.ts";
import { buildExecutable } from "../support/build.ts";
import { startCli } from "../support/cli-process.ts";
import { DockerUser } from "../support/docker.ts";
import { SmallDisk } from "../support/small-disk.ts";
import { cli } from "../support/web-cluster.ts";
import {
  MIB,
  awaitState,
  leaveRoom,
  nodeOn,
  pull,
  pushTask,
  readState,
  runTask,
  type Task,
} from "./setup/task-images.ts";

/** A node drops no image that it has used more recently. */
const MIN_UNUSED_MS = 5_000;

let disks: [SmallDisk, SmallDisk];
let registry: FakeRegistry;
/** As Docker Hub counts them. */
let pulls = 0;
let a: TestDaemon;
type Pulled = Task & { readonly id: string };

async function add(name: string, mib: number, more = {}): Promise<Pulled> {
  const task = pushTask(registry, name, mib * MIB);
  return { ...task, id: await pull(a, task, more) };
}
const readTemplate = ({ id }: Pulled) => a.get(`/v1/templates/${id}`);
const listHolders = async (image: Pulled) =>
  (await a.get(`/v1/artifacts/${String((await readTemplate(image))["artifact_id"])}`))[
    "holders"
  ] as string[];

/** Keeps the disk nearly full until the node no longer holds the image. */
async function awaitDrop(image: Pulled, nodeId = "a"): Promise<void> {
  const disk = disks[nodeId === "a" ? 0 : 1];
  await waitFor("the drop", async () => {
    await leaveRoom(disk, -35 * MIB);
    return !(await listHolders(image)).includes(nodeId);
  });
  await disk.free();
}

/** Like `awaitDrop`, but faster: a node checks its disk at its start, and then only twice a minute. */
async function squeezeOut(image: Pulled): Promise<void> {
  const unused = sleep(MIN_UNUSED_MS);
  await a.stop();
  await leaveRoom(disks[0], -35 * MIB);
  await unused;
  await a.start();
  await awaitDrop(image);
}

beforeAll(async () => {
  registry = await startFakeRegistry();
  registry.misbehave = ({ headers, method }, response, path) => {
    // As Amazon's public registry does.
    if (method === "HEAD" && path.includes("/blobs/"))
      return Boolean(response.writeHead(401).end());
    if (method === "GET" && path.includes("/manifests/")) pulls++;
    if (!path.includes("/private/") || headers.authorization !== undefined) return false;
    response.writeHead(401, { "www-authenticate": 'Basic realm="tasks"' }).end();
    return true;
  };
});
afterAll(() => registry.stop());

/** Gives the tests of the calling group a node of their own. */
function useNode(): void {
  beforeAll(async () => {
    disks = [await SmallDisk.make(600 * MIB), await SmallDisk.make(600 * MIB)];
    a = await nodeOn(disks[0], "a");
    await a.start();
  });
  afterAll(async () => {
    await a.remove();
    for (const disk of disks) await disk.remove();
  });
}

describe("a node with many images", () => {
  useNode();

  it("drops only by its setting, and first the least recently used image that it can get back", async () => {
    // All of these are used before the two others.
    const kept = {
      pinned: await add("pinned", 1),
      withdrawn: await add("withdrawn", 1),
      private: await add("private", 1, { registry_username: "u", registry_password: "secret" }),
      stopped: await add("stopped", 1),
    };
    await cli(a, "tpl protect", kept.pinned.id);
    registry.blobs.delete(kept.withdrawn.layer);
    await cli(a, "run", kept.stopped.image, "sleep", "0");
    const [older, newer] = [await add("older", 4), await add("newer", 40)];
    await runTask(a, older);

    await a.stop();
    await leaveRoom(disks[0], -4 * MIB);
    const config = `${disks[1].path}/config.toml`;
    await writeFile(config, 'drop_unused_images = "off"\n');
    // Only the setting may be the reason for which the images stay.
    await sleep(MIN_UNUSED_MS);
    await a.start({ flags: ["--config", config] });
    const { stderr } = await a.cli(["pull", pushTask(registry, "large", 24 * MIB).image]);
    expect(stderr).toContain("are needed");
    expect(await readState(a, newer.id)).toBeUndefined();

    // The order of use lasts through a restart.
    await a.stop();
    const pullsBefore = pulls;
    await a.start();
    await awaitState(a, newer.id, "dropped");
    expect(pulls).toBe(pullsBefore);
    await waitFor(
      "the space",
      async () => (await a.items("/v1/storage"))[0]?.["writable"] === true,
    );
    for (const { id } of [older, ...Object.values(kept)])
      expect(await readState(a, id)).toBeUndefined();
    expect(await readTemplate(newer)).toMatchObject({ status: "READY", desired_nodes: [] });
    expect(await cli(a, "images --format", "{{.Image}} {{.ImageState}}")).toContain(
      "newer dropped",
    );
    await expect.poll(() => cli(a, "storage --refresh"), { timeout: 9_000 }).toContain("1 dropped");
    const metrics = await (await fetch(`${a.url}/metrics`)).text();
    expect(metrics).toMatch(/evictions_total\{kind="pulled".*\} 1$/m);
    expect(metrics).toMatch(/image_packs_dropped_images.* 1$/m);
  });
});

describe("a node with few images", () => {
  useNode();
  let task: Pulled;
  let tasks = 0;
  beforeEach(async () => void (task = await add(`task${++tasks}`, 4)));

  it("drops no image from a disk that would still refuse the pull", async () => {
    await leaveRoom(disks[0], -75 * MIB);
    const { stderr } = await a.cli(["pull", pushTask(registry, "refused", MIB).image]);
    expect(stderr).toMatch(/disk|space/);
    expect(await readState(a, task.id)).toBeUndefined();
    await disks[0].free();
  });

  it("pulls a dropped image into less room than its first pull has reserved", async () => {
    const large = await add("returning", 40);
    expect(await readTemplate(large)).toMatchObject({ expire_after_s: 7 * 86_400 });
    await squeezeOut(large);
    // 110 MiB are free, and a first pull reserves four times the image's size.
    await leaveRoom(disks[0], 25 * MIB);
    await runTask(a, large);
    await disks[0].free();
    await cli(a, "tpl delete", large.id);
  });

  it("runs the same bytes under the name after the tag has moved", async () => {
    const { artifact_digest } = await readTemplate(task);
    await squeezeOut(task);
    pushTask(registry, `task${tasks}`, MIB);
    expect(await runTask(a, task)).toContain(`pulling ${task.image} again`);
    expect(await readTemplate(task)).toMatchObject({ artifact_digest, desired_nodes: ["a"] });
  });

  it("names the image that its registry has lost, and says why a start by id waits", async () => {
    await squeezeOut(task);
    const blob = registry.blobs.get(task.layer)!;
    registry.blobs.delete(task.layer);
    expect((await a.cli(["run", "--rm", task.image, "sleep", "0"])).stderr).toMatch(
      new RegExp(`error.*task${tasks}`),
    );
    expect((await a.cli(["sandbox", "run", task.id])).stderr).toContain(
      `the image ${task.image} (${task.id}) was dropped to free disk space, and cannot be pulled again`,
    );

    registry.blobs.set(task.layer, blob);
    const args = ["--data-dir", a.dataDir, "run", "--rm", task.id, "md5sum", "/task"];
    const run = execa(process.execPath, [await buildExecutable(), ...args]);
    const notice = new Promise((resolve) => run.stderr.once("data", resolve));
    const before = registry.misbehave;
    onTestFinished(() => void (registry.misbehave = before));
    registry.misbehave = (request, response, path) => {
      if (!path.endsWith(task.layer)) return before(request, response, path);
      void notice.then(() => reply(registry, request, response, path));
      return true;
    };
    expect(await run).toMatchObject({
      stdout: `${task.md5}  /task`,
      stderr: expect.stringContaining("which is being pulled again"),
    });
  });

  it("pulls the image again for an export and for a build, and keeps the built image", async () => {
    await squeezeOut(task);
    await cli(a, "tpl export", task.id, "-o", `${disks[1].path}/task.bundle`);
    await squeezeOut(task);
    await writeFile(`${disks[1].path}/Dockerfile`, `FROM ${task.id}\nRUN echo 1 >/one\n`);
    await cli(a, "build --name child --idle --on-demand", disks[1].path);
    await squeezeOut(task);
    expect(await readState(a, "child")).toBeUndefined();
    await runTask(a, task, "child");
  });

  it("pulls the image again for docker's client, and for a download", async () => {
    const user = new DockerUser();
    onTestFinished(() => user.close());
    user.start = async (line, ...last) =>
      startCli(await buildExecutable(), ["--data-dir", a.dataDir, ...line.split(" "), ...last], {
        env: user.env,
      });
    await user.startApi();
    await squeezeOut(task);
    expect(await user.docker(`run --rm ${task.image} md5sum /task`)).toBe(`${task.md5}  /task`);
    await squeezeOut(task);
    const { artifact_id } = await readTemplate(task);
    const path = `/v1/artifacts/${String(artifact_id)}`;
    const token = String((await a.get(`${path}?include_token=true`))["download_token"]);
    const response = await fetch(`${a.url}${path}/content?token=${token}`, {
      headers: { range: "bytes=1080-1081" },
    });
    // The magic number of ext4.
    expect(Buffer.from(await response.arrayBuffer()).toString("hex")).toBe("53ef");
  });
});

describe("a cluster", () => {
  useNode();

  it("replaces no dropped copy until the image is pinned", async () => {
    const b = await joinMember(a, await nodeOn(disks[1], "b"), "b");
    onTestFinished(() => b.remove());
    await waitFor("space", async () =>
      (await a.items("/v1/storage?refresh=true")).every(({ writable }) => writable),
    );
    const [used, unused] = [await add("used", 1), await add("unused", 1)];
    await cli(b, "run", used.image, "sleep", "0");
    await waitFor("two copies", async () => (await listHolders(unused)).length === 2);
    const { job_id } = await readTemplate(unused);
    await awaitDrop(unused, "a");
    expect(await readTemplate(unused)).toMatchObject({ status: "READY", desired_nodes: ["b"] });
    await awaitDrop(unused, "b");
    // Placement has seen both drops by the time that a later image has its two copies.
    const later = await add("later", 1);
    await waitFor("two copies", async () => (await listHolders(later)).length === 2);
    expect(await readTemplate(unused)).toMatchObject({
      status: "READY",
      image_state: "dropped",
      job_id,
    });
    expect((await listHolders(used)).sort()).toEqual(["a", "b"]);

    await cli(a, "tpl protect", unused.id);
    await waitFor("two copies", async () => (await listHolders(unused)).length === 2);
  });
});
