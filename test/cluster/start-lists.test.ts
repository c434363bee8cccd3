/** What real guests have read on an image's holder, another node fetches before its guests ask. */
import { randomBytes } from "node:crypto";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { CHUNK_SIZE_BYTES } from "../../src/domain/index.ts";
import { ChunkImages } from "../../src/storage/index.ts";
import { waitFor, type TestDaemon } from "../support/daemon.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { listStoredChunks } from "../support/packs.ts";
import { Customer } from "../support/projects.ts";
import { scaled } from "../support/time-scale.ts";

const POLL = { timeout: scaled(30_000) };
const FILE_CHUNKS = 24;
const createFile = (chunks: number) => randomBytes((chunks * CHUNK_SIZE_BYTES) / 2).toString("hex");
/** The unread file keeps the image from being completed in the background. */
const PAGES = { library: createFile(FILE_CHUNKS), unread: createFile(400) };
const READ = ["/bin/busybox", "md5sum", "/www/cgi-bin/library"];
let dir: string;
let holder: TestDaemon;
let cold: TestDaemon;
let operator: Customer;

async function cli(node: TestDaemon, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await node.cli(args);
  expect(code, `${args.join(" ")}: ${stderr}`).toBe(0);
  return stdout;
}

async function startNode(name: string): Promise<TestDaemon> {
  const node = await guestDaemon(["--node-id", name, "--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  await node.start();
  return node;
}

async function countListed(project: string): Promise<number> {
  const [artifact] = await operator.items("/v1/artifacts");
  const images = new ChunkImages(join(holder.dataDir, "artifacts/chunks"));
  const list = await images.readStartList({ digest: String(artifact?.["digest"]), project });
  return list?.length ?? 0;
}

async function countFetched(reason: string): Promise<number> {
  const { text } = await (await operator.at(cold)).send("GET", "/metrics");
  const sample = new RegExp(`chunk_fetched_bytes_total\\{.*"${reason}".*\\} (\\S+)`).exec(text);
  return Number(sample?.[1] ?? 0) / CHUNK_SIZE_BYTES;
}

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-start-lists-"));
  const { reference } = await assembleDemoImage(join(dir, "image"), { pages: PAGES });
  [holder, cold] = await Promise.all([startNode("holder"), startNode("cold")]);
  const create = ["tpl", "create-from-image", "--image", reference, "--on-demand", "--wait"];
  create.push("--copies", "1", "--writable-layer-size", "64Mi", "--cpu", "1000", "--memory", "128");
  await cli(holder, ...create, "--name", "web", "--expose-port", "8080");
  await cli(holder, "tpl", "share", "web");
  await cli(holder, "project", "create", "shop");
  const { body } = await holder.request("POST", "/v1/cluster/join-tokens", {});
  await cold.request("POST", "/v1/cluster/join", { token: body["token"] });
  await waitFor("the template at the new member", async () => {
    const template = await cold.get("/v1/templates/web").catch(() => undefined);
    return template?.["status"] === "READY";
  });
  operator = await Customer.operator(holder);
  await operator.at(cold);
});

afterAll(async () => {
  for (const node of [holder, cold]) await node?.remove();
  await rm(dir, { recursive: true, force: true });
});

it("prefetches what a template's boot and a project's running sandbox have read", async () => {
  await expect.poll(() => countListed(""), POLL).toBeGreaterThan(0);
  const ofBoot = await countListed("");
  const shop = await operator.issue({ project: "shop", role: "write" });
  const start = async (node: TestDaemon) => {
    const request = { template_id: "web", node: "self" };
    const sandbox = await (await shop.at(node)).json("POST", "/v1/sandboxes", request);
    return String(sandbox["sandbox_id"]);
  };
  const sum = await cli(holder, "sandbox", "exec", await start(holder), "--", ...READ);
  await expect.poll(() => countListed("shop"), POLL).toBeGreaterThanOrEqual(FILE_CHUNKS);
  expect(await countListed("")).toBe(ofBoot);

  const second = await start(cold);
  // The file's first and last chunks may be among those of the boot.
  const all = ofBoot + FILE_CHUNKS - 2;
  const countCached = () =>
    listStoredChunks(join(cold.dataDir, "artifacts/chunks"), "cache").length;
  await expect.poll(countCached, POLL).toBeGreaterThanOrEqual(all);
  const missed = await countFetched("demand");
  expect(await cli(cold, "sandbox", "exec", second, "--", ...READ)).toBe(sum);
  expect((await countFetched("demand")) - missed).toBeLessThan(FILE_CHUNKS / 5);
  expect(await countFetched("background")).toBe(0);
});
