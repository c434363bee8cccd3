/** Opens the catalog, the volumes and the backup of 19376bf9. No guest is included or started. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { TestDaemon, type Surroundings } from "../support/daemon.ts";
import { Customer } from "../support/projects.ts";
import { projectOnto, releasedLists, unpackReleased } from "../support/released.ts";

/** Test values. */
const TOKENS = {
  ops: "tct_de3ca435b56cf4e01c4ae8a747688bdcd6c63b22",
  acme: "tct_18af3e2593703db983298aa864da46deb5bc7c16",
};
const then = releasedLists("19376bf9", "records");

let dir = "";

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-released-"));
  await unpackReleased("19376bf9", "records", dir);
});
afterAll(() => rm(dir, { recursive: true, force: true }));

async function startNode(around: Surroundings = {}): Promise<TestDaemon> {
  const flags = ["--node-id", "one", "--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
  const daemon = await TestDaemon.make("rootfs", flags, around);
  onTestFinished(() => daemon.remove());
  await daemon.start();
  return daemon;
}

async function expectRecords(daemon: TestDaemon, paths: readonly string[]): Promise<void> {
  const [ops, acme] = [new Customer(daemon, TOKENS.ops), new Customer(daemon, TOKENS.acme)];
  for (const path of paths) {
    // These two fields name sandboxes, which the data leaves out.
    const rows = then[path]!.map(({ members: _members, used_by: _usedBy, ...row }) => row);
    expect(projectOnto(rows, await ops.items(`/v1/${path}`)), path).toEqual(rows);
  }
  expect(await acme.items("/v1/networks")).toMatchObject([{ name: "shop" }]);
  await acme.json("POST", "/v1/networks", { name: "second" });
  expect(await acme.code("POST", "/v1/networks", { name: "third" })).toBe("quota_exceeded");
}

it("reads every row of the catalog, and lists records and volumes with every field", async () => {
  const daemon = await startNode({ dataDir: join(dir, "one") });
  await expectRecords(daemon, Object.keys(then));
  expect(daemon.output).not.toMatch(/quarantin|set aside/);
});

it("restores the backup into an empty node", async () => {
  const daemon = await startNode();
  const restored = await daemon.cli(["restore", join(dir, "one.backup"), "--detach"]);
  expect(restored).toMatchObject({ code: 0 });
  await expectRecords(daemon, ["projects", "tokens", "networks", "secrets"]);
  const tags = then["tags"]!.map(({ name, template_id }) => ({ name, template_id }));
  expect(projectOnto(tags, await new Customer(daemon, TOKENS.ops).items("/v1/tags"))).toEqual(tags);
});
