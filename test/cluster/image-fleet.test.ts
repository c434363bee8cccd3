/** Images with a common base on three nodes: what each costs, the loss of a node, and deletion. */
import { execFileSync } from "node:child_process";
import { hash, randomBytes } from "node:crypto";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import {
  makeLayer,
  startCountingRegistry,
  type CountingRegistry,
} from "../../scripts/lib/counting-registry.mjs";
import { findBusybox } from "../../scripts/lib/demo-image.mjs";
import { ociArchitecture } from "../../scripts/lib/oci-layout.mjs";
import { MIB } from "../support/chunks.ts";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { guestDaemon, joinMember } from "../support/guest-daemon.ts";
import { scaled } from "../support/time-scale.ts";

const COUNT = 6;
const BASE_BYTES = 24 * MIB;
const OWN_BYTES = MIB;
/** For an image's metadata, manifest and record. */
const OVERHEAD_BYTES = MIB;
const POLL = { timeout: scaled(60_000), interval: 250 };

const nodes: TestDaemon[] = [];
const images: { reference: string; md5: string }[] = [];
let registry: CountingRegistry;

beforeAll(async () => {
  registry = await startCountingRegistry();
  const busybox = findBusybox(ociArchitecture());
  const base = await makeLayer(
    [
      { path: "busybox", type: "file", mode: 0o755, content: busybox },
      { path: "base", type: "file", content: randomBytes(BASE_BYTES - busybox.length) },
    ],
    0,
  );
  for (let n = 0; n < COUNT; n++) {
    const content = randomBytes(OWN_BYTES);
    const own = await makeLayer([{ path: "own", type: "file", content }], 0);
    images.push({ reference: registry.add(`task-${n}`, [base, own]), md5: hash("md5", content) });
  }
  for (const name of ["a", "b", "c"]) {
    const flags = ["--node-id", name, "--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
    flags.push("--artifact-grace", "0s", "--on-demand-repair-after", "2s");
    const node = await guestDaemon(flags);
    nodes.push(node);
    await (name === "a" ? node.start() : joinMember(nodes[0]!, node, name));
  }
  await waitFor("three voters", async () => {
    const { quorum } = (await nodes[0]!.get("/v1/cluster")) as { quorum: Row };
    return (quorum["voters"] as string[]).length === 3 && quorum["changing"] !== true;
  });
});

afterAll(async () => {
  for (const node of nodes) await node.remove();
  registry.stop();
});

async function cli(node: TestDaemon, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await node.cli(args);
  expect(code, `${args.join(" ")}: ${stderr}`).toBe(0);
  return stdout;
}

async function expectRun(node: TestDaemon, { reference, md5 }: (typeof images)[number]) {
  const run = ["run", "--rm", "--pull", "never", reference, "/busybox", "md5sum", "/own"];
  expect(await cli(node, ...run)).toContain(md5);
}

/** Of the folders that images use. The others have base snapshots and warm VMs. */
function measureDisk({ dataDir }: TestDaemon): number {
  const script = 'du -scB1 "$@" 2>/dev/null | tail -n 1';
  const dirs = ["artifacts", "work"].map((name) => join(dataDir, name));
  return Number.parseInt(execFileSync("sh", ["-c", script, "sh", ...dirs]).toString());
}

/** A node that converts, holds and caches every image stays below this. */
const MAX_NODE_BYTES = BASE_BYTES + 4 * MIB + COUNT * (OWN_BYTES + OVERHEAD_BYTES);

/** Downloads the base once, and stores it once on each node. */
async function pullImages(): Promise<void> {
  for (const [n, image] of images.entries()) {
    const before = registry.sentBytes;
    await cli(nodes[n % 3]!, "pull", "-q", image.reference);
    await expectRun(nodes[n % 3]!, image);
    const newBytes = OWN_BYTES + (n === 0 ? BASE_BYTES : 0);
    expect(registry.sentBytes - before, `image ${n}`).toBeLessThan(newBytes * 1.05);
  }
  await expect.poll(() => Math.max(...nodes.map(measureDisk)), POLL).toBeLessThan(MAX_NODE_BYTES);
}

/** Runs every image after the loss of a node, without the registry. */
async function loseNode(): Promise<void> {
  const before = registry.sentBytes;
  await nodes[2]!.killAll();
  for (const [n, image] of images.entries()) await expectRun(nodes[n % 2]!, image);
  await waitFor("two holders of each image", async () => {
    const templates = (await nodes[0]!.items("/v1/templates")).filter(
      ({ purpose }) => purpose === "image",
    );
    const isHeld = (one: Row) =>
      one["status"] === "READY" && String(one["desired_nodes"]) === "a,b";
    return templates.filter(isHeld).length === COUNT;
  });
  expect(registry.sentBytes).toBe(before);
  const measure = () => Math.max(...nodes.slice(0, 2).map(measureDisk));
  await expect.poll(measure, POLL).toBeLessThan(MAX_NODE_BYTES);
}

/** Gives the space back when all images are deleted. */
async function deleteImages(): Promise<void> {
  const [first, second] = nodes as [TestDaemon, TestDaemon];
  expect(measureDisk(first)).toBeGreaterThan(BASE_BYTES);
  await cli(first, "cluster", "remove", "c", "--accept-data-loss");
  await cli(first, "rmi", ...images.map(({ reference }) => reference));
  await cli(first, "gc");
  await expect.poll(() => measureDisk(first) + measureDisk(second), POLL).toBeLessThan(MIB / 2);
}

it("images share their base, survive the loss of a node, and leave nothing behind", async () => {
  await pullImages();
  await loseNode();
  await deleteImages();
});
