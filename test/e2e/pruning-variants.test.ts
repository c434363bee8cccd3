/** Pruning through docker's clients, for projects, and in a cluster whose first node has btrfs. */
import { mkdirSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { BUILDX } from "../../scripts/lib/tools.mjs";
import type { PruneReport } from "../../src/domain/index.ts";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { BOX, CURRENT_CLIENTS, DockerUser } from "../support/docker.ts";
import { putImage, startFakeRegistry, type FakeRegistry } from "../support/fake-registry.ts";
import { guestDaemon, joinMember } from "../support/guest-daemon.ts";
import { SmallDisk } from "../support/small-disk.ts";
import { cli } from "../support/web-cluster.ts";
import {
  FLAGS,
  MIB,
  expectFreed,
  fillUntilReadOnly,
  makeLayer,
  readFreeMib,
} from "./setup/pruned-disk.ts";
import { scaled } from "../support/time-scale.ts";

const [user, neighbour] = [new DockerUser(), new DockerUser()];
const { docker } = user;
user.program = neighbour.program = join(CURRENT_CLIENTS, "docker");
let btrfs: SmallDisk;
let ext4: SmallDisk;
let a: TestDaemon;
let b: TestDaemon;
let registry: FakeRegistry;
/** With an operator's token. */
let headers: Record<string, string>;

beforeAll(async () => {
  [btrfs, ext4] = [await SmallDisk.make(1_536 * MIB, "btrfs"), await SmallDisk.make(1_024 * MIB)];
  registry = await startFakeRegistry();
  a = await guestDaemon(["--node-id", "a", ...FLAGS], { dataDir: btrfs.path });
  b = await guestDaemon(["--node-id", "b", ...FLAGS], { dataDir: ext4.path });
  await a.start();
  await joinMember(a, b, "b");
  await cli(a, "cluster drain b");
  const { body } = await a.request("POST", "/v1/tokens", { role: "admin", name: "admin" });
  headers = { authorization: `Bearer ${String(body["token"])}` };
  await user.open(a);
  await neighbour.open(b, "neighbour");
  mkdirSync(join(user.dir, "cli-plugins"));
  symlinkSync(join(BUILDX.dir, "bin/docker-buildx"), join(user.dir, "cli-plugins/docker-buildx"));
});
afterAll(async () => {
  await Promise.all([user.close(), neighbour.close(), a.remove(), b.remove(), registry.stop()]);
  await Promise.all([btrfs.remove(), ext4.remove()]);
});

/** Reads the last size in docker's output. */
function readBytes(text: string): number {
  const [, number, unit = ""] = [...text.matchAll(/([\d.]+)([kMG]?)B/g)].at(-1) ?? [];
  return Number(number) * 1_000 ** ["", "k", "M", "G"].indexOf(unit);
}
const readCacheMib = async (of: DockerUser) =>
  readBytes(await of.docker("system df --format {{.Size}}")) / MIB;
const write = (name: string, mib: number) => `busybox head -c ${mib * MIB} /dev/urandom >/${name}`;

async function build(name: string): Promise<void> {
  const dockerfile = `FROM ${BOX}\nRUN ${write(name, 8)}\nRUN echo 1 >/last\n`;
  const { exitCode, stderr } = await user.attempt(`build -t ${name} -`, [], dockerfile);
  expect(exitCode, stderr).toBe(0);
}

/** A project sees and prunes only its own build cache, and filters keep steps. */
async function pruneBuildCache(): Promise<void> {
  await build("first");
  const mib = await readCacheMib(user);
  // Both steps have the file.
  expect(mib).toSatisfy((size: number) => size > 8 && size < 14);
  expect(readBytes(await docker("buildx du")) / MIB).toBeCloseTo(mib, 0);
  expect(await readCacheMib(neighbour)).toBe(0);
  const images = ((await user.call("GET", "/images"))["items"] as Row[]).map(
    (one) => one["template_id"],
  );
  expect(
    await neighbour.call("POST", "/prune", { images, build_cache: { all_projects: true } }),
  ).toEqual({ images: [], build_cache: [], freed_bytes: 0, unanswered: [] });
  for (const command of ["builder", "buildx"]) {
    for (const option of ["--filter until=1h", "--filter id=none", "--keep-storage 1g"])
      expect(readBytes(await docker(`${command} prune -f ${option}`)), option).toBe(0);
  }
  await user.expectFailure("buildx prune -f --filter colour=red", 1, "invalid filter 'colour'");
  await expectFreed([btrfs, ext4], 8, async () => readBytes(await docker("buildx prune -af")));
  expect(await readCacheMib(user)).toBe(0);
}

/** `gc` frees a guest's deleted files on btrfs. */
async function trimDeletedFiles(): Promise<void> {
  await docker(`run -d --name box first`);
  const sh = (script: string) => docker("exec box sh -c", `${script}; busybox sync`);
  await sh("for n in 1 2 3 4 5; do busybox cp /first /f$n; done");
  // The new VM starts with the layer, and must not keep the replaced file.
  await user.own("sandbox pause box");
  await user.own("sandbox resume box");
  await cli(a, "gc");
  btrfs.sync();
  const before = readFreeMib(btrfs);
  await sh("busybox rm /f1 /f2 /f4 /f5; busybox sync; busybox fstrim /");
  expect(JSON.parse(await cli(a, "gc --json")).trimmed_bytes / MIB).toBeGreaterThan(30);
  expect(readFreeMib(btrfs) - before).toBeGreaterThan(29);
  await sh("set -e; echo 3 >/proc/sys/vm/drop_caches; busybox cmp /first /f3");
}

/** A commit keeps its parent while the container and its image are pruned. */
async function pruneDuringCommit(): Promise<void> {
  const { sandbox_id, template_id } = await user.call("GET", "/sandboxes/box");
  const { artifact_id } = await user.call("GET", `/templates/${String(template_id)}`);
  const { job_id } = await user.call("POST", "/templates/commit", {
    sandbox_id,
    mode: "filesystem",
  });
  const readJob = () => user.call("GET", `/jobs/${String(job_id)}`);
  await waitFor("the snapshot", async () => (await readJob())["phase"] !== "SNAPSHOTTING");
  await docker("rm -f box");
  expect((await user.call("POST", "/prune", { images: [template_id] }))["images"]).toHaveLength(1);
  await waitFor("the commit", async () => (await readJob())["status"] !== "RUNNING");
  expect(await readJob()).toMatchObject({ status: "READY", artifact_ids: [artifact_id] });
}

/** `docker system prune` frees a project's images and steps, and none of a neighbour. */
async function pruneSystem(): Promise<void> {
  await build("second");
  await neighbour.docker(`rmi ${BOX}`);
  const listWaiting = async () =>
    (JSON.parse(await cli(a, "gc --dry-run --json")).items as Row[]).map(
      (one) => one["artifact_id"],
    );
  const waiting = await listWaiting();
  expect(waiting).not.toEqual([]);
  btrfs.sync();
  const before = readFreeMib(btrfs, ext4);
  const reported = readBytes(await docker("system prune -af")) / MIB;
  expect(reported).toBeGreaterThan(16);
  expect(readFreeMib(btrfs, ext4) - before).toBeGreaterThan(reported - 3);
  expect(await listWaiting()).toEqual(expect.arrayContaining(waiting));
}

const list = async (path: string, key = "items") =>
  ((await (await a.fetch(a.url, path, { headers })).json()) as Row)[key] as Row[];

async function pull(tag: string): Promise<string> {
  putImage(registry, [await makeLayer("data", 20)], { tag });
  const image = `${registry.host}/app:${tag}`;
  await cli(a, "pull", image);
  return image;
}

/** Also waits for the replicas, because a node that makes a replica changes its free space. */
async function untilOnBothNodes(image: string): Promise<void> {
  await waitFor("two holders", async () => {
    const artifact = (await list("/v1/artifacts")).find((one) => one["source_image_ref"] === image);
    const nodes = await list(`/v1/artifacts/${String(artifact?.["artifact_id"])}/why`, "nodes");
    return nodes.filter(({ holding }) => holding === "complete").length === 2;
  });
  await waitFor("two replicas of each template", async () =>
    (await list("/v1/templates")).every(
      ({ replicas }) => (replicas as Row[]).filter(({ status }) => status === "READY").length === 2,
    ),
  );
}

/** An operator's prune frees and reports the copies of all nodes. */
async function pruneAllNodes(): Promise<void> {
  await cli(a, "gc --build-cache");
  // Only the node with btrfs boots the base snapshot, so no exchange of bases disturbs the measurement.
  const image = await pull("pruned");
  await cli(a, "cluster undrain b");
  await untilOnBothNodes(image);
  await cli(a, "rmi", image);
  await expectFreed([btrfs, ext4], 40, async () => {
    const report = JSON.parse(await cli(b, "gc --now --json")) as PruneReport;
    expect(report.unanswered).toEqual([]);
    return report.freed_bytes;
  });
}

/** `rmi` and the deletion of a volume work while the disks of all nodes are full. */
async function deleteOnFullDisks(): Promise<void> {
  const image = await pull("full");
  await untilOnBothNodes(image);
  await cli(a, "volume create data --size 16m");
  for (const disk of [btrfs, ext4]) await disk.fill(8 * MIB);
  await Promise.all([fillUntilReadOnly(a, btrfs, headers), fillUntilReadOnly(b, ext4, headers)]);
  await cli(b, "rmi", image);
  await cli(b, "volume delete data");
  await cli(b, "gc --now");
  await waitFor("the image's space", () => readFreeMib(btrfs) > 15 && readFreeMib(ext4) > 15);
}

/** A node that is down is named, and the others are pruned. */
async function pruneWithoutNode(): Promise<void> {
  await b.stop();
  expect(await cli(a, "gc --now")).toMatch(/^freed .*\nb is not pruned: /);
}

it(
  "pruning frees what it reports: for a project, for the operator, and on full disks",
  async () => {
    await pruneBuildCache();
    await trimDeletedFiles();
    await pruneDuringCommit();
    await pruneSystem();
    await pruneAllNodes();
    await deleteOnFullDisks();
    await pruneWithoutNode();
  },
  scaled(600_000),
);
