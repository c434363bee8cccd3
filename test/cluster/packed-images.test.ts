/** On-demand images in packs, on real daemons: the released routes, and images of 0.3.0. */
import { hash, randomBytes } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { verifyImage } from "../../src/images/ext4/verify.ts";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { leftovers } from "../support/leftovers.ts";
import { measurePacks, openPackingStore } from "../support/packs.ts";

const TEXT = randomBytes(1024 ** 2).toString("hex");
const daemons: TestDaemon[] = [];
let node: TestDaemon;
let dir: string;
let artifact: Row;
let create: string[];

async function startNode(): Promise<TestDaemon> {
  const daemon = await guestDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  daemons.push(daemon);
  await daemon.start();
  return daemon;
}

async function cli(on: TestDaemon, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await on.cli(args);
  expect(code, `${args.join(" ")}: ${stderr}`).toBe(0);
  return stdout;
}

const hex = () => String(artifact["digest"]).slice("sha256:".length);
const wholeFile = (on: TestDaemon, name = hex()) =>
  join(on.dataDir, "artifacts/sha256", name, "rootfs.ext4");
const isPacked = (on: TestDaemon, name = hex()) =>
  existsSync(join(on.dataDir, "artifacts/chunks/held", name)) && !existsSync(wholeFile(on, name));
const READ = [
  "/bin/sh",
  "-c",
  `busybox tail -c ${TEXT.length + 1} /www/cgi-bin/text | busybox md5sum`,
];
const SUM = hash("md5", `${TEXT}\n`);

/** Leaves the images of a stopped daemon as whole files, as 0.3.0 has stored them. */
async function unpackImages(on: TestDaemon): Promise<void> {
  const { packed } = await openPackingStore(on.dataDir);
  for (const digest of packed.list()) await packed.unpack(digest, {});
  await packed.collect({});
}

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-packed-"));
  const { reference } = await assembleDemoImage(join(dir, "image"), { pages: { text: TEXT } });
  node = await startNode();
  create = ["tpl", "create-from-image", "--image", reference, "--wait"];
  create.push("--writable-layer-size", "64Mi", "--cpu", "1000", "--memory", "128");
  await cli(node, ...create, "--on-demand", "--name", "tools");
  [artifact = {}] = await node.items("/v1/artifacts");
});

afterAll(async () => {
  for (const daemon of daemons) await daemon.remove();
  await rm(dir, { recursive: true, force: true });
});

it("serves a packed image's bytes, ranges and checksum as those of its file", async () => {
  expect(isPacked(node)).toBe(true);
  const id = String(artifact["artifact_id"]);
  const path = join(dir, "download.ext4");
  await cli(node, "artifact", "download", id, "--output", path);
  expect((await verifyImage(path)).digest).toBe(artifact["digest"]);
  const bytes = readFileSync(path);
  const described = await node.get(`/cube/rootfs-artifact?artifact_id=${id}`);
  expect(described).toHaveProperty("job.artifact.ext4_sha256", hash("sha256", bytes));
  const sidecar = readFileSync(join(dirname(wholeFile(node)), `${id}.json`), "utf8");
  const token = /"download_token":"([^"]+)/.exec(sidecar)?.[1] ?? "";
  const response = await node.fetch(node.url, `/v1/artifacts/${id}/content?token=${token}`, {
    headers: { range: "bytes=1024-200000" },
  });
  expect(response.status).toBe(206);
  expect(Buffer.from(await response.arrayBuffer()).equals(bytes.subarray(1024, 200_001))).toBe(
    true,
  );
});

it.each(["bundle", "backup"])("gives a packed image to another cluster in a %s", async (kind) => {
  const path = join(dir, kind);
  const other = await startNode();
  if (kind === "bundle") {
    await cli(node, "tpl", "export", "tools", "--output", path);
    const signer = /"key": "([^"]+)/.exec(readFileSync(path, "latin1"))?.[1] ?? "";
    await cli(other, "import", path, "--on-demand", "--trust", signer, "--wait");
  } else {
    await cli(node, "backup", "--artifacts", path);
    await cli(other, "restore", path);
  }
  // Parts lower what a project pays, so only the operator's backup may bring them.
  const [received] = await other.items("/v1/artifacts");
  expect(artifact["parts"]).toBeDefined();
  expect(received?.["parts"]).toEqual(kind === "backup" ? artifact["parts"] : undefined);
  expect(await cli(other, "run", "--rm", "tools", ...READ)).toContain(SUM);
  await waitFor("the image to be packed", () => isPacked(other), 120_000);
  await other.remove();
});

it("packs an image's whole file across a kill", async () => {
  await cli(node, "run", "-d", "--name", "reader", "tools");
  await node.stop();
  await unpackImages(node);
  expect((await verifyImage(wholeFile(node))).digest).toBe(artifact["digest"]);
  expect(measurePacks(join(node.dataDir, "artifacts/chunks"))).toBe(0);

  await node.start();
  await node.says("an image was moved into the chunk store", 120_000);
  await node.kill();
  await node.start();
  await waitFor("the image to be packed", () => isPacked(node));
  expect(await cli(node, "sandbox", "exec", "reader", "--", ...READ)).toContain(SUM);
  await cli(node, "sandbox", "delete", "reader");
  expect((await leftovers(node)).filter((text) => /^\S*\/artifacts\//.test(text))).toEqual([]);
});

it("packs the file under a running and a paused sandbox of a booted template", async () => {
  const other = await startNode();
  await cli(other, ...create, "--name", "booted");
  const own = String((await other.get("/v1/templates/booted"))["artifact_digest"]).slice(7);
  // This sandbox keeps the next daemon from packing the file at once.
  await cli(other, "run", "-d", "booted");
  await other.stop();
  await unpackImages(other);
  await other.start();
  for (const name of ["running", "paused"]) await cli(other, "run", "-d", "--name", name, "booted");
  await cli(other, "sandbox", "pause", "paused");
  expect(existsSync(wholeFile(other, own))).toBe(true);
  expect(await other.names("artifacts/chunks/held")).toEqual([]);
  await cli(other, ...create, "--name", "tools", "--on-demand");
  await waitFor("the image to be packed", () => isPacked(other, own), 120_000);
  await cli(other, "sandbox", "resume", "paused");
  for (const name of ["running", "paused"]) {
    expect(await cli(other, "sandbox", "exec", name, "--", ...READ)).toContain(SUM);
  }
  expect(await cli(other, "run", "--rm", "booted", ...READ)).toContain(SUM);
  await other.remove();
});
