/** What images with a common base cost, as the commands, docker's API, the page and projects see it. */
import { randomBytes } from "node:crypto";
import { readFile, readdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Agent, fetch } from "undici";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import type { ImagePacks } from "../../src/domain/index.ts";
import { buildExecutable } from "../support/build.ts";
import { screenLines, startCli } from "../support/cli-process.ts";
import { TestDaemon, runCli, waitFor, type Row } from "../support/daemon.ts";
import { putImage, startFakeRegistry, type FakeRegistry } from "../support/fake-registry.ts";
import { guestDaemon, joinMember } from "../support/guest-daemon.ts";
import { makeTar } from "../support/oci-image.ts";
import { cli } from "../support/web-cluster.ts";

const MIB = 1024 ** 2;
const LOOPBACK = ["--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
/** Matches this many MiB, with up to 1 MiB of metadata. */
const about = (mib: number): unknown =>
  expect.toSatisfy((bytes: number) => Math.floor(bytes / MIB + 0.1) === mib);

let daemon: TestDaemon;
let member: TestDaemon | undefined;
let registry: FakeRegistry;
/** They add 2, 4 and 6 MiB to a base of 20 MiB. */
let images: string[];

beforeAll(async () => {
  [daemon, registry] = await Promise.all([
    guestDaemon(["--node-id", "a", "--artifact-grace", "1h", ...LOOPBACK]),
    startFakeRegistry(),
  ]);
  const layer = (path: string, mib: number) =>
    makeTar([{ path, type: "file", content: randomBytes(mib * MIB) }]);
  const base = await layer("base", 20);
  for (const mib of [2, 4, 6])
    putImage(registry, [base, await layer("task", mib)], { tag: `t${mib}` });
  images = [2, 4, 6].map((mib) => `${registry.host}/tasks:t${mib}`);
  await daemon.start();
  await cli(daemon, "pull", ...images);
});
afterAll(() => Promise.all([daemon.remove(), member?.remove(), registry.stop()]));

const readPacks = async () =>
  (await daemon.items("/v1/storage"))[0]?.["image_packs"] as ImagePacks | undefined;
const byImage = (rows: readonly Row[]) =>
  rows.toSorted((a, b) => String(a["image_info"]).localeCompare(String(b["image_info"])));
const ownBytes = (rows: readonly Row[]) => byImage(rows).map((row) => row["artifact_own_bytes"]);

/** `storage`, `images`, the page and the metrics show the base once, and what each image adds. */
async function readReports(): Promise<void> {
  const packs = await waitFor("a collection", async () => {
    const found = await readPacks();
    return found?.largest.length === 3 && found;
  });
  expect(packs).toMatchObject({ images: 3, unshared_bytes: 72 * MIB });
  expect(packs.bytes - packs.unused_bytes).toEqual(about(32));
  expect(packs.largest).toMatchObject(
    [6, 4, 2].map((mib) => ({ bytes: (20 + mib) * MIB, own_bytes: about(mib) })),
  );
  expect(await cli(daemon, "storage")).toMatch(
    /^a keeps 3 images in 3\d\.\d MiB of packs; 72\.0 MiB unshared; .* unused\nlargest images on a.*: tpl-\w+ \S+:t6 \(6\.\d MiB\), /m,
  );

  const args = ["--data-dir", daemon.dataDir, "images"];
  const { stdout } = await startCli(await buildExecutable(), args, { terminal: true }).ended;
  expect(screenLines(stdout).join("\n")).toMatch(
    / SIZE +OWN_SIZE +OWNER[^]*:t4 +READY +24\.0 MiB +4\.\d MiB +operator/,
  );
  expect(await cli(daemon, "images")).toMatch(
    / STATUS +SIZE +OWNER[^]*:t4 +READY +24\.0 MiB +operator/,
  );
  expect(await cli(daemon, "images --format", "{{.Size}}/{{.OwnSize}}")).toMatch(
    /^22\.0 MiB\/2\.\d MiB$/m,
  );

  const text = async (path: string) => (await daemon.fetch(daemon.url, path)).text();
  expect(await text("/ui/storage")).toMatch(/Without sharing[^]*72 MiB[^]*tasks:t6[^]*26 MiB/);
  expect(await text("/ui/templates")).toMatch(/26 MiB\s*<span class="sub">6(\.\d+)? MiB own/);
  expect(await text("/metrics")).toContain(
    `templatecenter_image_packs_unshared_bytes ${72 * MIB}\n`,
  );
}

/** Docker's API counts the base once, and as each image's shared size. */
async function readDockerSizes(): Promise<void> {
  const socketPath = join(daemon.dataDir, "docker.sock");
  const args = ["--data-dir", daemon.dataDir, "docker-api", "--socket", socketPath];
  const api = startCli(await buildExecutable(), args);
  onTestFinished(() => void api.child.kill("SIGKILL"));
  const dispatcher = new Agent({ connect: { socketPath } });
  const get = async (path: string) =>
    (await fetch(`http://localhost${path}`, { dispatcher })).json();
  const shared = Array.from({ length: 3 }, () => ({
    SharedSize: expect.toSatisfy((bytes: number) => Math.abs(bytes - 20 * MIB) < MIB),
  }));
  const usage = await waitFor("docker-api", () => get("/system/df").catch(() => undefined));
  expect(usage).toMatchObject({ LayersSize: about(32), Images: shared });
  expect(await get("/images/json?shared-size=1")).toMatchObject(shared);
}

/** `gc` does not count a base that stays. */
async function planCollection(): Promise<void> {
  const [, , largest] = byImage(
    (await daemon.items("/v1/templates")).filter(({ project }) => !project),
  );
  await cli(daemon, "rmi", String(largest?.["template_id"]));
  const plan = await waitFor("an unused artifact", async () => {
    const found = JSON.parse(await cli(daemon, "gc --dry-run --json")) as Row;
    return Number(found["bytes"]) > 0 && found;
  });
  expect(plan["bytes"]).toEqual(about(6));
}

/** `doctor` names a collection that cannot run. */
async function damageHeldList(): Promise<void> {
  const held = join(daemon.dataDir, "artifacts/chunks/held");
  const path = join(held, (await readdir(held))[0] ?? "");
  const bytes = await readFile(path);
  await daemon.stop();
  await writeFile(path, Buffer.from(bytes).fill(7, bytes.length - 8));
  await daemon.start();
  await waitFor("a failed collection", async () => (await readPacks())?.problem);
  expect((await daemon.cli(["doctor"])).stdout).toMatch(
    /warn +image packs .*no chunks are collected/,
  );
  await daemon.stop();
  await writeFile(path, bytes);
  await daemon.start();
}

/** A node that is no holder estimates the own size. */
async function estimateOnOtherNode(): Promise<void> {
  const scoped = {
    writable_layer_size: "64Mi",
    on_demand: true,
    copies: 1,
    distribution_scope: ["a"],
  };
  const job = await daemon.submit({ source_image_ref: images[2], ...scoped });
  expect(await daemon.ended(job.job_id)).toMatchObject({ status: "READY" });
  const other = (member = await TestDaemon.make("rootfs", ["--node-id", "b", ...LOOPBACK]));
  await joinMember(daemon, other, "b");
  const seen = await waitFor("the template", async () => {
    const { body } = await other.request("GET", `/v1/templates/${job.template_id}`);
    return body["artifact_own_bytes"] !== undefined && body;
  });
  expect(seen).not.toHaveProperty("artifact_disk_bytes");
  expect(seen["artifact_data_bytes"]).toBe(26 * MIB);
  expect(seen["artifact_own_bytes"]).toEqual(about(6));
  // Later conversions must run on the node that has packs.
  await cli(daemon, "cluster drain b");
}

/** A project's sizes do not depend on the equal images of others. */
async function readAsProject(): Promise<void> {
  for (const { template_id } of await daemon.items("/v1/templates"))
    await cli(daemon, "tpl share", String(template_id));
  await cli(daemon, "project create acme --allow-address", registry.host);
  const made = await cli(daemon, "token create --role write --project acme --json");
  const connection = [
    "--server",
    daemon.url,
    "--token",
    String((JSON.parse(made) as Row)["token"]),
  ];
  const run = async (...args: string[]) =>
    (await runCli(await buildExecutable(), [...connection, ...args])).stdout;
  const list = async () => (JSON.parse(await run("images", "--json")) as { items: Row[] }).items;
  await run("pull", images[0] ?? "");
  const [own, ...shared] = await list();
  expect(own).toMatchObject({
    project: "acme",
    artifact_disk_bytes: 22 * MIB,
    artifact_own_bytes: 22 * MIB,
  });
  expect(
    JSON.parse(await run("artifact", "info", "--json", String(own?.["artifact_id"]))),
  ).toMatchObject({ disk_bytes: 22 * MIB });
  expect(ownBytes(shared).filter((bytes) => bytes !== undefined)).toEqual([]);
  await run("pull", "--pull", "always", ...images.slice(0, 2));
  const both = (await list()).filter(({ project }) => project === "acme");
  expect(ownBytes(both)).toEqual([about(2), about(4)]);
}

it("every report counts a common base once, and tells a project nothing of others", async () => {
  await readReports();
  await readDockerSizes();
  await planCollection();
  await damageHeldList();
  await estimateOnOtherNode();
  await readAsProject();
});
