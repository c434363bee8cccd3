/** On-demand templates with real guests on three daemons, one of which joins late. */
import { createHash, randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { isCachePack } from "../../src/domain/index.ts";
import { ChunkReader } from "../../src/formats/packs/chunk-reader.ts";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { damageChunk, listStoredChunks } from "../support/packs.ts";
import { scaled } from "../support/time-scale.ts";

/** Files that no start reads, so a guest has to fetch each of them when it is asked to. */
const FILES = Object.fromEntries(
  ["first", "second", "third", "damaged"].map((name) => [
    name,
    randomBytes(3 * 1024 ** 2).toString("hex"),
  ]),
);
const nodes = new Map<string, TestDaemon>();
const node = (name: string) => nodes.get(name) as TestDaemon;
let dir: string;
let reference: string;

async function addNode(name: string): Promise<void> {
  const flags = ["--node-id", name, "--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
  const daemon = await guestDaemon([...flags, "--on-demand-repair-after", "2s"]);
  nodes.set(name, daemon);
  await daemon.start();
  if (name === "a") return;
  const { body } = await node("a").request("POST", "/v1/cluster/join-tokens", {});
  await daemon.request("POST", "/v1/cluster/join", { token: body["token"] });
  for (const one of nodes.values()) {
    await waitFor(`${name} to be a member`, async () => {
      const all = await one.items("/v1/nodes").catch(() => []);
      return all.filter(({ healthy }) => healthy).length === nodes.size;
    });
  }
}

/** @returns the command's output */
async function cli(name: string, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await node(name).cli(args);
  expect(code, `${args.join(" ")}: ${stderr}`).toBe(0);
  return stdout;
}

async function expectFile(name: string, sandbox: string, file: string): Promise<void> {
  const path = `/www/cgi-bin/${file}`;
  const content = `${FILES[file]}\n`;
  const read = ["/bin/sh", "-c", `busybox tail -c ${content.length} ${path} | busybox md5sum`];
  const sum = createHash("md5").update(content).digest("hex");
  expect(await cli(name, "sandbox", "exec", sandbox, "--", ...read)).toContain(sum);
}

const heldBy = (template: string, holders: string[]) =>
  waitFor(`${template} to be on ${holders.join()}`, async () => {
    const { body } = await node("c").request("GET", `/v1/templates/${template}`);
    return body["status"] === "READY" && String(body["desired_nodes"]) === holders.join();
  });

async function start(name: string, template_id: string, more: Row = {}): Promise<Row> {
  const request = { template_id, node: "self", ...more };
  const { status, body } = await node(name).request("POST", "/v1/sandboxes", request);
  expect(status, JSON.stringify(body)).toBe(201);
  return body;
}

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-on-demand-"));
  ({ reference } = await assembleDemoImage(join(dir, "image"), { pages: FILES }));
  await addNode("a");
  await addNode("b");
  const create = ["tpl", "create-from-image", "--image", reference, "--on-demand", "--wait"];
  create.push("--writable-layer-size", "64Mi", "--cpu", "1000", "--memory", "128");
  await cli("a", ...create, "--name", "plain");
  await cli("a", ...create, "--name", "probed", "--expose-port", "8080");
  // Its only holder is a. The other size gives it another image.
  await cli("a", "cluster", "drain", "b");
  await cli("a", ...create, "--name", "single", "--copies", "1", "--writable-layer-size", "96Mi");
  await cli("a", "cluster", "undrain", "b");
  await addNode("c");
  for (const template of ["plain", "probed"]) await heldBy(template, ["a", "b"]);
});

afterAll(async () => {
  for (const daemon of nodes.values()) await daemon.remove();
  await rm(dir, { recursive: true, force: true });
});

/** Starts on a node that has joined later, without the image. */
async function startWithoutImage(): Promise<void> {
  expect(await node("c").names("templates")).toEqual([]);
  await start("c", "plain", { name: "reader" });
  await expectFile("c", "reader", "first");
  const probed = await start("c", "probed");
  expect(await fetchSandbox(probed, "/health")).toBe("ok\n");
  expect(await node("c").names("artifacts/sha256")).toEqual([]);
}

/** Pauses, snapshots and moves a sandbox there, still without the image. */
async function pauseSnapshotAndMove(): Promise<void> {
  await cli("c", "sandbox", "pause", "reader");
  const refused = await node("a").request("DELETE", "/v1/templates/plain");
  expect(refused.body["code"]).toBe("template_in_use");
  await cli("c", "sandbox", "resume", "reader");
  const { body } = await node("c").request("POST", "/v1/sandboxes/reader/snapshots", {});
  await start("c", String(body["snapshot_id"]), { name: "copy" });
  await cli("c", "sandbox", "delete", "copy");
  await start("b", "plain", { name: "moved" });
  await cli("b", "sandbox", "move", "moved", "c");
  await expectFile("c", "moved", "first");
  expect(await node("c").names("artifacts/sha256")).toEqual([]);
}

/** Boots a stopped sandbox again there, and commits it. */
async function rebootAndCommit(): Promise<void> {
  await start("c", "plain", { name: "work" });
  await cli("c", "sandbox", "exec", "work", "--", "/bin/sh", "-c", "echo kept > /root/note");
  await cli("c", "sandbox", "stop", "work");
  await cli("c", "sandbox", "start", "work");
  await cli("c", "tpl", "commit", "work", "--name", "committed", "--node", "c", "--wait");
  await start("c", "committed", { name: "heir" });
  expect(await cli("c", "sandbox", "exec", "heir", "--", "/bin/cat", "/root/note")).toBe("kept\n");
  for (const name of ["work", "heir"]) await cli("c", "sandbox", "delete", name);
}

/** Runs an image in one command on each of the nodes. */
async function runOnEachNode(): Promise<void> {
  for (const name of nodes.keys()) {
    const run = [
      "run",
      "--rm",
      "--node",
      name,
      "--entrypoint",
      "/bin/cat",
      reference,
      "/www/health",
    ];
    expect(await cli("a", ...run)).toBe("ok\n");
  }
  const made = (await node("a").items("/v1/templates")).filter(
    ({ purpose }) => purpose === "image",
  );
  expect(made).toMatchObject([{ on_demand: true, desired_nodes: { length: 2 } }]);
}

/** Gives a holder's guest a damaged chunk from the other holder, and repairs the copy. */
async function repairDamagedChunk(): Promise<void> {
  const store = join(node("b").dataDir, "artifacts/chunks");
  const reader = new ChunkReader(store);
  onTestFinished(() => reader.close());
  const content = Buffer.from(FILES["damaged"]!);
  const hash = listStoredChunks(store, "packs")
    .map(({ name }) => Buffer.from(name, "hex"))
    .find((one) => content.includes(reader.read(one)!))!;
  await start("b", "plain", { name: "at-holder" });
  damageChunk(store, hash.toString("hex"));
  expect(reader.read(hash)).toBeUndefined();

  await expectFile("b", "at-holder", "damaged");
  await node("b").says("a damaged artifact was repaired with chunks of other nodes");
  expect(content.includes(reader.read(hash)!)).toBe(true);
  expect(isCachePack(reader.locate(hash)!.pack)).toBe(false);
  await cli("b", "sandbox", "delete", "at-holder");
}

/** Keeps its sandboxes reading when a holder is lost, and takes that holder's place. */
async function loseHolder(): Promise<void> {
  await waitFor("three voters", async () => {
    const { quorum } = (await node("c").get("/v1/cluster")) as { quorum: Row };
    return (quorum["voters"] as string[]).length === 3 && quorum["changing"] !== true;
  });
  await start("c", "single", { name: "waiting" });
  await node("a").kill();
  await expectFile("c", "reader", "second");
  // This read waits until the image has been built again.
  await expectFile("c", "waiting", "third");
  for (const template of ["plain", "probed"]) await heldBy(template, ["b", "c"]);
  const { artifact_digest } = await node("c").get("/v1/templates/plain");
  expect(await node("c").names("artifacts/sha256")).toContain(String(artifact_digest).slice(7));
  await start("c", "plain", { name: "after" });
  await expectFile("c", "after", "second");
}

it(
  "guests read an image on demand through their whole life, despite damage and a lost holder",
  { timeout: scaled(600_000) },
  async () => {
    await startWithoutImage();
    await pauseSnapshotAndMove();
    await rebootAndCommit();
    await runOnEachNode();
    await repairDamagedChunk();
    await loseHolder();
  },
);
